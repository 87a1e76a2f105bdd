"""Consumer groups.

consumer   the loops that poll, send heartbeats and commit
scheduler  gives partitions their turns, and takes the results of the calls
turn       a partition's use of a slot
buffer     the unfinished records and the position of each partition
gathering  which partitions wait for a larger batch
committer  commits those positions
member     the requests
start      the seek with which a new group starts at a time
reports    logs and reports of slow calls, failures and outages
retries    what happens to a record whose handler has failed
handlers   passes records to a handler or an iterator
"""
