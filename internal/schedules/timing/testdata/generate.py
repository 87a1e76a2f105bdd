"""Prints cronsim.txt: the next runs of random expressions according to cronsim, which follows Debian.

    pip install cronsim==2.9 && python3 generate.py 600 > cronsim.txt

Each line has a zone, an expression, a start and the following runs, in Unix seconds. Most starts
precede a change of the clocks. All are in the past, so that new rules of a zone do not matter.
"""

import random
import sys
from datetime import UTC, datetime, timedelta, timezone
from itertools import islice
from zoneinfo import ZoneInfo

from cronsim import CronSim, CronSimError

ZONES = """UTC Europe/Berlin Europe/Dublin America/New_York America/Santiago America/Havana
America/Sao_Paulo America/St_Johns Asia/Beirut Asia/Tehran Asia/Kathmandu Pacific/Chatham
Antarctica/Troll Australia/Lord_Howe""".split()
MONTHS = "jan feb mar apr may jun jul aug sep oct nov dec".split()
DAYS = "SUN MON TUE WED THU FRI SAT".split()
RUNS = 4
LAST = datetime(2025, 1, 1, tzinfo=UTC)

rng = random.Random(1)


def field(low, high, star, names=()):
    def value(n):
        return names[n - low] if n - low < len(names) and rng.random() < 0.5 else str(n)

    def item():
        a, b = sorted(rng.sample(range(low, high + 1), 2))
        return rng.choice([value(a), value(b), f"{value(a)}-{value(b)}", f"{a}-{b}/{rng.randint(1, 4)}"])

    if rng.random() < star:
        return rng.choice(["*", "*", "*", f"*/{rng.randint(2, 7)}"])
    return ",".join(item() for _ in range(rng.choice([1, 1, 2])))


def expression():
    hour = rng.choice([field(0, 23, 0.4), field(0, 3, 0), rng.choice(["0", "1", "2", "23"])])
    minute = rng.choice([field(0, 59, 0.3), "0", "30", "*/20"])
    return " ".join([minute, hour, field(1, 31, 0.85), field(1, 12, 0.9, MONTHS), field(0, 7, 0.75, DAYS)])


def start(zone):
    """Returns a time shortly before the zone's next change, if there is one within a year."""
    t = datetime(2014, 1, 1, tzinfo=UTC) + timedelta(hours=rng.randrange(8 * 365 * 24))
    offset = t.astimezone(zone).utcoffset()
    for step in (timedelta(days=7), timedelta(hours=1)):
        for _ in range(200 if step.days == 0 else 52):
            if (t + step).astimezone(zone).utcoffset() != offset:
                break
            t += step
    return t - timedelta(seconds=rng.randrange(rng.choice([1, 3, 50]) * 3600))


def following_the_clock(text, t, zone):
    """Yields the runs of an expression whose minute or hour starts with "*".

    cronsim misplaces some of those after a change at midnight or by half an hour. It is therefore
    asked with each fixed offset of the zone, and a run counts if the zone has that offset then.
    """
    offsets = {(t + timedelta(days=d)).astimezone(zone).utcoffset() for d in range(0, 3650, 60)}
    while t < LAST:
        runs = [next(CronSim(text, t.astimezone(timezone(offset)))) for offset in offsets]
        t = min(runs)
        if any(run == t and run.utcoffset() == t.astimezone(zone).utcoffset() for run in runs):
            yield t


count = int(sys.argv[1])
while count:
    zone, text = ZoneInfo(rng.choice(ZONES)), expression()
    t = start(zone)
    try:
        if any(part.startswith("*") for part in text.split()[:2]):
            runs = list(islice(following_the_clock(text, t, zone), RUNS))
        else:
            runs = list(islice(CronSim(text, t.astimezone(zone)), RUNS))
    except CronSimError:
        continue
    if len(runs) == RUNS and runs[-1] < LAST:
        print(zone.key, text, " ".join(str(int(run.timestamp())) for run in [t, *runs]), sep="|")
        count -= 1
