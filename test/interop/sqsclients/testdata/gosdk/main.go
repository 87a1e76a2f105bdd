// Command gosdk sends and receives messages with the AWS SDK for Go, which validates their checksums.
// It prints "ok", or else the status and code of the error that stopped it.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
)

func main() {
	client := sqs.New(sqs.Options{
		BaseEndpoint: aws.String(os.Getenv("AWS_ENDPOINT_URL")),
		Region:       os.Getenv("AWS_REGION"),
		Credentials:  credentials.NewStaticCredentialsProvider(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), ""),
	})
	err := run(context.Background(), client)
	response, hasResponse := errors.AsType[*awshttp.ResponseError](err)
	rejection, isRejection := errors.AsType[smithy.APIError](err)
	switch {
	case err == nil:
		fmt.Println("ok")
	case hasResponse && isRejection:
		fmt.Println(response.HTTPStatusCode(), rejection.ErrorCode())
	default:
		fmt.Println(err)
	}
}

func run(ctx context.Context, client *sqs.Client) error {
	queue, err := client.CreateQueue(ctx, &sqs.CreateQueueInput{QueueName: aws.String("go")})
	if err != nil {
		return err
	}
	if err := roundTrip(ctx, client, queue.QueueUrl); err != nil {
		return err
	}
	if _, err := client.DeleteQueue(ctx, &sqs.DeleteQueueInput{QueueUrl: queue.QueueUrl}); err != nil {
		return err
	}
	_, err = client.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: aws.String("go")})
	if _, isTyped := errors.AsType[*types.QueueDoesNotExist](err); !isTyped {
		return fmt.Errorf("a deleted queue gives %v, want QueueDoesNotExist", err)
	}
	return nil
}

func roundTrip(ctx context.Context, client *sqs.Client, url *string) error {
	pending := []string{"żółć <&> \"😀\"\r\n", `{"a":"\\"}`, " "}
	attributes := map[string]types.MessageAttributeValue{
		"text":   {DataType: aws.String("String"), StringValue: aws.String("漢字")},
		"Number": {DataType: aws.String("Number.int"), StringValue: aws.String("-7")},
		"bytes":  {DataType: aws.String("Binary"), BinaryValue: []byte{0, 0xff}},
	}
	_, err := client.SendMessage(ctx, &sqs.SendMessageInput{QueueUrl: url, MessageBody: &pending[0], MessageAttributes: attributes})
	if err != nil {
		return err
	}
	batch, err := client.SendMessageBatch(ctx, &sqs.SendMessageBatchInput{QueueUrl: url, Entries: []types.SendMessageBatchRequestEntry{
		{Id: aws.String("a"), MessageBody: &pending[1], MessageAttributes: attributes},
		{Id: aws.String("b"), MessageBody: &pending[2], MessageAttributes: attributes, DelaySeconds: 1},
	}})
	if err != nil {
		return err
	}
	if len(batch.Failed) > 0 {
		return fmt.Errorf("an entry failed: %s", aws.ToString(batch.Failed[0].Message))
	}

	for len(pending) > 0 {
		received, err := client.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{
			QueueUrl: url, MaxNumberOfMessages: 10, WaitTimeSeconds: 20, MessageAttributeNames: []string{"All"},
		})
		if err != nil {
			return err
		}
		for _, m := range received.Messages {
			i := slices.Index(pending, aws.ToString(m.Body))
			// The SDK skips its validation if a checksum is missing.
			if i < 0 || m.MD5OfBody == nil || !reflect.DeepEqual(m.MessageAttributes, attributes) {
				return fmt.Errorf("unexpected message %q with attributes %v", aws.ToString(m.Body), m.MessageAttributes)
			}
			pending = slices.Delete(pending, i, i+1)
			if _, err := client.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: url, ReceiptHandle: m.ReceiptHandle}); err != nil {
				return err
			}
		}
	}
	return nil
}
