"""Runs Kafka and HTTP clients against Skein under combined random faults and checks their history.

Three to five brokers and all clients run on loopback in a network namespace of their own. Each
round overlaps two to four faults, undoes them, and waits for the cluster to recover. A seed fixes
the settings and the sequence of faults, but not the timing.

    faults    the faults and how a round combines them
    cluster   broker processes, their disks and the links between them
    store     with --tiered, the object store and its faults
    tiering   with --tiered, the checks on the archive and the backups
    workload  the topics, and the state that all clients share
    writers, readers, groups, admin, transfers
              the clients
    history   what the clients were told, and the checks on it
    ledger    the same for transfers between accounts, which must happen exactly once
"""
