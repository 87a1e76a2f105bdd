// Package sqs tests the SQS protocol on broker processes. It needs the build tag cluster.
package sqs
