"""Prints and deletes three messages of the queue "mixed", and then sends one."""

import boto3

queue = boto3.resource("sqs").create_queue(QueueName="mixed")
for _ in range(3):
    [message] = queue.receive_messages(WaitTimeSeconds=20, MessageAttributeNames=["All"])
    attributes = message.message_attributes or {}
    print(message.body, *(f"{name}={value['StringValue']}" for name, value in attributes.items()))
    message.delete()

source = {"source": {"DataType": "String", "StringValue": "boto3"}}
queue.send_message(MessageBody="from boto3", MessageGroupId="ann", MessageAttributes=source)
