// Package webhooks pushes from real brokers to a receiver that uses Python's standardwebhooks and
// cloudevents. It needs the build tag cluster, and pip.
package webhooks
