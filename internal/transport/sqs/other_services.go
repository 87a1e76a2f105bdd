package sqs

import (
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/transport/sqs/sigv4"
)

// With AWS_ENDPOINT_URL, an SDK sends the requests for all of Amazon's services to the broker.

// servicesByVersion identifies an unsigned form by its parameter Version.
var servicesByVersion = map[string]string{"2010-03-31": "SNS", "2011-06-15": "STS", "2010-05-08": "IAM", "2010-08-01": "CloudWatch"}

// otherService returns the name of the service that the headers of r are meant for, or "" if that may be SQS.
func otherService(r *http.Request) string {
	target := r.Header.Get(targetHeader)
	if strings.HasPrefix(target, targetPrefix) {
		return ""
	}
	authorization, err := sigv4.Parse(r)
	if err == nil && authorization.Service() != "sqs" {
		return strings.ToUpper(authorization.Service())
	}
	service, _, _ := strings.Cut(target, ".")
	return service
}

func unsupportedService(name string) error {
	return errUnknownOperation.withMessage("This request is for %.64s. Of Amazon's services, Skein serves only SQS.", name)
}
