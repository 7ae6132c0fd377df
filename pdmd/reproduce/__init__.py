"""`pdmd reproduce TABLE`, which tests the claims of the Phased DMD paper on tiny teachers. README.md has the map."""
