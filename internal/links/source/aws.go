package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
)

const (
	mechanismAWS = "AWS_MSK_IAM"
	awsTimeout   = 10 * time.Second // of a request for credentials
)

// awsLogin returns the mechanism of Amazon MSK, for the options of its JAAS login module. Credentials
// are fetched at the first login, and again before they expire.
func awsLogin(jaas map[string]string) (sasl.Mechanism, error) {
	if (jaas["awsRoleAccessKeyId"] == "") != (jaas["awsRoleSecretAccessKey"] == "") {
		return nil, errors.New("sasl.jaas.config: awsRoleAccessKeyId and awsRoleSecretAccessKey must be set together")
	}
	provider, origin := awsProvider(jaas)
	if arn := jaas["awsRoleArn"]; arn != "" {
		region := cmp.Or(jaas["awsStsRegion"], os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), "us-east-1")
		endpoint := "https://sts." + region + ".amazonaws.com"
		if strings.HasPrefix(region, "cn-") {
			endpoint += ".cn"
		}
		provider = &assumedRole{base: credentials.New(provider), STSAssumeRole: credentials.STSAssumeRole{
			STSEndpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), endpoint),
			Options: credentials.STSAssumeRoleOptions{
				RoleARN: arn, RoleSessionName: cmp.Or(jaas["awsRoleSessionName"], "skein-link"), ExternalID: jaas["awsRoleExternalId"], Location: region,
			},
		}}
		origin = "awsRoleArn, with " + origin
	}
	cached, client := credentials.New(provider), &http.Client{Timeout: awsTimeout}
	return aws.ManagedStreamingIAM(func(ctx context.Context) (aws.Auth, error) {
		keys, err := awsKeys(cached, &credentials.CredContext{Client: client, Context: ctx})
		if err != nil {
			return aws.Auth{}, fmt.Errorf("%w from %s: %v", errNoCredentials, origin, err)
		}
		return aws.Auth{AccessKey: keys.AccessKeyID, SecretKey: keys.SecretAccessKey, SessionToken: keys.SessionToken}, nil
	}), nil
}

// awsProvider returns the first configured source of credentials, and its name. Unlike the AWS SDKs, it
// does not fall back to the instance metadata service, whose role belongs to the node.
func awsProvider(jaas map[string]string) (_ credentials.Provider, origin string) {
	switch {
	case jaas["awsRoleAccessKeyId"] != "":
		return &credentials.Static{Value: credentials.Value{
			AccessKeyID: jaas["awsRoleAccessKeyId"], SecretAccessKey: jaas["awsRoleSecretAccessKey"], SessionToken: jaas["awsRoleSessionToken"],
		}}, "awsRoleAccessKeyId"
	case jaas["awsProfileName"] != "":
		return &credentials.FileAWSCredentials{Profile: jaas["awsProfileName"]}, "awsProfileName"
	case os.Getenv("AWS_ACCESS_KEY_ID") != "":
		return &credentials.EnvAWS{}, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return &credentials.IAM{Endpoint: os.Getenv("AWS_ENDPOINT_URL_STS")}, "AWS_WEB_IDENTITY_TOKEN_FILE"
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return &credentials.IAM{}, "the container's role"
	}
	return &credentials.FileAWSCredentials{}, "the AWS profile, because neither AWS_ACCESS_KEY_ID nor a workload identity is set"
}

func awsKeys(c *credentials.Credentials, cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := c.GetWithContext(cc)
	if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") {
		err = errors.New("the access key or the secret key is missing")
	}
	return keys, err
}

// assumedRole assumes a role with credentials that may themselves expire.
type assumedRole struct {
	credentials.STSAssumeRole
	base *credentials.Credentials
}

func (r *assumedRole) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := awsKeys(r.base, cc)
	if err != nil {
		return credentials.Value{}, err
	}
	r.Options.AccessKey, r.Options.SecretKey, r.Options.SessionToken = keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken
	return r.STSAssumeRole.RetrieveWithCredContext(cc)
}
