"""Consumer groups.

consumer   the loops that poll, send heartbeats and schedule partitions
buffer     the unfinished records and the position of each partition
committer  commits those positions
member     the requests
retries    what happens to a record whose handler has failed
handlers   passes records to a handler or an iterator
"""
