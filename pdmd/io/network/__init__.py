"""Downloads, and what to tell the user when one fails. Open hub.py first.

hub.py           the Hugging Face hub: commits, downloads and the cache
hub_failures.py  what the hub's errors mean
download.py      downloads a file from any other server
retries.py       repeats the requests of both after transient errors
proxies.py       names a proxy or a certificate that is at fault
file_formats.py  tells a downloaded file from a filter's web page
"""
