"""The record of a report: everything that it says about a base and any number of students. README.md is the map."""
