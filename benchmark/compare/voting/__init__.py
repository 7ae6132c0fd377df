"""Human preference.

blind.py  writes a page on which people vote without knowing the models (blind.html.j2, blind.css.j2, blind.js.j2)
votes.py  reads and counts their votes
"""
