"""Two clients that keep running while their address moves to another cluster.

"worker" runs the queue "mail" with a password. "sqs" sends and receives on the queue "tasks" with a
key. Each prints the jobs that it runs, and exits if its credentials are rejected.
"""

import itertools
import os
import sys
import time
from http import HTTPStatus

import boto3
import botocore.config
import botocore.exceptions
from skeinmq import Client, Job


def work() -> None:
    def run(job: Job) -> None:
        print("ran", job.text)

    login = ("worker", os.environ["PASSWORD"])
    client = Client(os.environ["AWS_ENDPOINT_URL"], auth=login, tls=os.environ["AWS_CA_BUNDLE"])
    client.work("mail", "mail", run)


def send_and_receive() -> None:
    sqs = boto3.client("sqs", config=botocore.config.Config(retries={"total_max_attempts": 1}))
    url = sqs.get_queue_url(QueueName="tasks")["QueueUrl"]
    for number in itertools.count():
        try:
            sqs.send_message(QueueUrl=url, MessageBody=f"own-{number}")
            response = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=1)
            for message in response.get("Messages", []):
                print("ran", message["Body"])
                sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])
        except botocore.exceptions.ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] == HTTPStatus.FORBIDDEN:
                raise
            print("retrying:", error)
        except botocore.exceptions.BotoCoreError as error:
            print("retrying:", error)
        time.sleep(0.1)


{"worker": work, "sqs": send_and_receive}[sys.argv[1]]()
