"""Runs Kafka and HTTP clients against Skein under combined random faults and checks their history.

The brokers and all clients run on loopback in a network namespace of their own. Each
round overlaps two to four faults, undoes them, and waits for the cluster to recover. A seed fixes
the settings and the sequence of faults, but not the timing. Other scenarios inject one fault at a
time, and also check that the cluster makes progress while it lasts.

    configs   the numbers of brokers and the storage settings that a run can have
    faults    the faults and how a round combines them
    impairments, slowdisk
              hung and slow disks, broken networks and CPU throttling
    overload  the scenario that counts elections while all brokers are short of CPU time
    progress, canaries
              the scenarios that check progress, and the clients that measure it
    moves     the scenario in which ranges move, and their copy never finishes
    lookups, operations, libraries
              its further canaries, for the other operations and for Skein's own libraries
    growth    the scenario in which a topic gains partitions, and must keep each key in order
    cluster   broker processes, their disks and the links between them
    store     in a tiered run, the object store and its faults
    tiering   in a tiered run, the checks on the archive and the backups
    workload  the topics, and the state that all clients share
    writers, readers, groups, admin, transfers
              the clients
    history   what the clients were told, and the checks on it
    ledger    the same for transfers between accounts, which must happen exactly once
    registers, schemas, receipts, jobs, latest, schedules, sqs, margins
              clients with their own checks: committed offsets and users, schema ids, HTTP
              transactions with a key, queue workers, replaced jobs, ticks, SQS messages,
              and skipped offsets

No configuration may lose anything. A reboot changes the boot id but keeps every written byte, so
with flush=interval its only permitted trace is a margin, and only if a majority may have rebooted.
"""
