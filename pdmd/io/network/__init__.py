"""Downloads, and what to tell the user when one fails. Open hub.py first.

hub.py           the Hugging Face hub: commits, downloads and the cache
hub_failures.py  what the hub's errors mean
download.py      downloads a file from any other server
retries.py       repeats the requests that huggingface_hub does not repeat
proxies.py       what to check after a failed connection; hides a proxy's password
file_formats.py  tells a downloaded file from a filter's web page
"""
