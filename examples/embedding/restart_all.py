#!/usr/bin/python3
"""restart_all.py STORE_URL: does a rolling restart of each cluster in a store."""
import sys

import spilo

if len(sys.argv) != 2:
    sys.exit(__doc__)
try:
    with spilo.Client.from_url(sys.argv[1]) as store:
        for name in store.clusters():
            print(f"{name}:", end=" ", flush=True)
            print("restarted", *store.for_cluster(name).rolling_restart())
except spilo.Error as error:
    sys.exit(str(error))
