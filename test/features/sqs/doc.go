// Package sqs tests the SQS protocol: with the build tag integration on clusters in virtual time, and
// with the tag cluster on broker processes that are killed.
package sqs
