"""A job commits only its own rows, although SQLAlchemy keeps a session for each thread."""

import tempfile
import threading

from _common import NAME, URL
from skeinmq import Client, DeadLetter, Job, Message
from sqlalchemy import create_engine, select
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, scoped_session, sessionmaker


class Base(DeclarativeBase):
    pass


class Row(Base):
    __tablename__ = "rows"
    id: Mapped[int] = mapped_column(primary_key=True)
    text: Mapped[str]


VALUES = ["rejected", "uncommitted", "good"] * 5 + [None] + ["good"] * 20
engine = create_engine(f"sqlite:///{tempfile.mkdtemp()}/rows")
Base.metadata.create_all(engine)
session = scoped_session(sessionmaker(engine))
stop = threading.Event()


def handle(job: Job) -> None:
    if job.offset == len(VALUES) - 1:
        stop.set()
    session.add(Row(text=job.value))
    if job.value == "rejected":
        raise DeadLetter("rejected")
    if job.value == "uncommitted":
        return
    try:
        session.commit()
    except SQLAlchemyError as error:
        raise DeadLetter("invalid") from error


client = Client(URL)
client.produce_batch(NAME, map(Message, VALUES), partition=0)
client.work(NAME, NAME, handle, stop=stop)
print(*session.scalars(select(Row.text)))
