//go:build integration

package sqs_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// test/features/security covers clusters that require authentication.
func TestPlaceholderKeysOnlyNameTheRegion(t *testing.T) {
	t.Parallel()
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, flags := range [][]string{nil, {"--auth=optional", "--admin-password-file=" + password}} {
		c := sqstest.Client{Endpoint: nodetest.Start(t, flags...).URL}
		if _, err := c.Call(t.Context(), "CreateQueue", sqstest.Request{"QueueName": "jobs"}); err != nil {
			t.Fatal(err)
		}
		for signed, want := range map[string]string{"eu-west-1": "eu-west-1", "not:a:region": "us-east-1"} {
			c.Key = &sqstest.Key{AccessKeyID: "test", SecretAccessKey: "test", Region: signed}
			r, err := c.Call(t.Context(), "GetQueueAttributes", sqstest.Request{"QueueUrl": "jobs", "AttributeNames": []string{"QueueArn"}})
			if err != nil || r.Attributes["QueueArn"] != "arn:aws:sqs:"+want+":000000000000:jobs" {
				t.Errorf("with %v, signed for %s: got %+v, %v", flags, signed, r, err)
			}
		}
	}
}
