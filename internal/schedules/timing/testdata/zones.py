"""Reads the time zones of PyPI's tzdata, which has IANA's public-domain database.

zones.py pack FILE    writes the archive that brokers embed
zones.py cases FILE   writes each zone's daily runs in the next two years, for the flag -cases
"""

import sys
from datetime import datetime, timedelta
from importlib.resources import files
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo
from zoneinfo import ZoneInfo, reset_tzpath

DATA = files("tzdata")
NAMES = sorted((DATA / "zones").read_text().split())


def pack(path: Path) -> None:
    contents = {name: (DATA / "zoneinfo" / name).read_bytes() for name in NAMES}
    source = (DATA / "zoneinfo" / "tzdata.zi").read_bytes()
    contents["tzdata.zi"] = source.splitlines(keepends=True)[0]  # the version
    with ZipFile(path, "w") as archive:
        for name, content in contents.items():
            archive.writestr(ZipInfo(name), content, ZIP_DEFLATED)


def cases(path: Path) -> None:
    reset_tzpath([])  # leaves out the host's files
    with path.open("w") as out:
        for name in NAMES:
            first = datetime.now(ZoneInfo(name)).replace(hour=9, minute=0, second=0)
            runs = [int((first + timedelta(days=day)).timestamp()) for day in range(731)]
            print(f"{name}|0 9 * * *|", *runs, file=out)


{"pack": pack, "cases": cases}[sys.argv[1]](Path(sys.argv[2]))
