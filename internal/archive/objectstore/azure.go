package objectstore

import (
	"cmp"
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// blobContainer is a prefix in a container of Azure Blob Storage.
type blobContainer struct {
	client *container.Client
	name   string
	prefix string // empty, or ends in a slash
}

var (
	azureAccount   = regexp.MustCompile(`^[a-z0-9]{3,24}$`)
	azureContainer = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$`)
)

// AzureVersion is the policy that pins the version of Azure's API. The SDK asks for the newest one, which
// Azure enables account by account, over months.
type AzureVersion struct{}

// Do implements policy.Policy.
func (AzureVersion) Do(req *policy.Request) (*http.Response, error) {
	req.Raw().Header["x-ms-version"] = []string{"2026-04-06"} // the SDK's key is not canonical, so Set would add another
	return req.Next()
}

func openContainer(u *url.URL, cfg Config) (_ Store, err error) {
	name, prefix, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	if !azureAccount.MatchString(u.Host) || !azureContainer.MatchString(name) {
		return nil, errors.New("invalid archive URL: azblob:// must be followed by a storage account and a container, in lower case; the server belongs in archive-endpoint")
	}
	c := &blobContainer{name: name}
	if c.prefix, err = keyPrefix(prefix); err != nil {
		return nil, err
	}
	if cfg.Region != "" || cfg.HostStyle || cfg.Encryption != "" {
		return nil, errors.New("archive-region, archive-host-style and archive-encryption do not apply to an azblob:// URL")
	}
	endpoint, err := url.Parse(cmp.Or(cfg.Endpoint, "https://"+u.Host+".blob.core.windows.net"))
	if err != nil || !isServer(endpoint) {
		return nil, errors.New("invalid archive-endpoint: must be the http or https URL of the storage account")
	}
	transport, err := newTransport(endpoint.Scheme == "https", cfg.CAFile)
	if err != nil {
		return nil, err
	}
	// Callers retry with their own backoff, so a failure is reported after about a second.
	c.client, err = newContainerClient(endpoint.JoinPath(name), u.Host, cfg, &container.ClientOptions{ClientOptions: azcore.ClientOptions{
		Transport:       &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }},
		PerCallPolicies: []policy.Policy{AzureVersion{}},
		Retry:           policy.RetryOptions{MaxRetries: 2, RetryDelay: 200 * time.Millisecond, MaxRetryDelay: time.Second},
	}})
	return c, err
}

// newContainerClient uses exactly one kind of credentials. Unlike the SDK's default, it has no chain
// that ends at the instance metadata service.
func newContainerClient(at *url.URL, account string, cfg Config, options *container.ClientOptions) (*container.Client, error) {
	key, sas := strings.TrimSpace(cfg.SecretKey), strings.TrimPrefix(strings.TrimSpace(cfg.SessionToken), "?")
	switch name := strings.TrimSpace(cfg.AccessKey); {
	case name != "" && name != account:
		return nil, errors.New("with an azblob:// URL, archive-access-key must be empty or the storage account; the account key belongs in archive-secret-key")
	case key != "" && sas == "" && !cfg.WorkloadIdentity:
		credential, err := container.NewSharedKeyCredential(account, key)
		if err != nil {
			return nil, errors.New("invalid archive-secret-key: must be an account key, in base64; a SAS token belongs in archive-session-token")
		}
		return container.NewClientWithSharedKeyCredential(at.String(), credential, options)
	case key == "" && sas != "" && !cfg.WorkloadIdentity:
		query, err := url.ParseQuery(sas)
		if err != nil || !query.Has("sig") || strings.Contains(sas, "?") {
			return nil, errors.New("invalid archive-session-token: must be a SAS token, as in sv=VERSION&sig=SIGNATURE")
		}
		at.RawQuery = query.Encode()
		return container.NewClientWithNoCredential(at.String(), options)
	case key == "" && sas == "" && cfg.WorkloadIdentity:
		if at.Scheme != "https" {
			return nil, errors.New("archive-workload-identity needs an https archive-endpoint")
		}
		credential, err := azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{
			ClientOptions:            azcore.ClientOptions{Transport: identityClient, Retry: options.Retry},
			DisableInstanceDiscovery: true, // contact only AZURE_AUTHORITY_HOST
		})
		if err != nil {
			return nil, fmt.Errorf("archive-workload-identity needs AZURE_CLIENT_ID, AZURE_TENANT_ID and AZURE_FEDERATED_TOKEN_FILE: %w", err)
		}
		return container.NewClient(at.String(), credential, options)
	}
	return nil, errors.New("an azblob:// URL needs exactly one of SKEIN_ARCHIVE_SECRET_KEY (an account key), " +
		"SKEIN_ARCHIVE_SESSION_TOKEN (a SAS token) and SKEIN_ARCHIVE_WORKLOAD_IDENTITY=true")
}

// Put sends one request, whose MD5 the server verifies and returns.
func (c *blobContainer) Put(ctx context.Context, key string, data []byte) error {
	return remoteRequest(ctx, "put", key, c.explain, func(ctx context.Context) error {
		body, sum := newUploadBody(data), md5.Sum(data)
		defer body.release()
		stored, err := c.client.NewBlockBlobClient(c.prefix+key).Upload(ctx, streaming.NopCloser(body),
			&blockblob.UploadOptions{TransactionalValidation: blob.TransferValidationTypeMD5(sum[:])})
		if err == nil && string(stored.ContentMD5) != string(sum[:]) {
			err = errors.New("the store does not confirm the checksum; check archive-endpoint and any proxy")
		}
		return err
	})
}

func (c *blobContainer) Get(ctx context.Context, key string, offset, length int64) (data []byte, err error) {
	err = remoteRequest(ctx, "get", key, c.explain, func(ctx context.Context) error {
		if offset < 0 || length == 0 {
			return checkEmptyRange(ctx, c, key, offset)
		}
		resp, err := c.client.NewBlobClient(c.prefix+key).DownloadStream(ctx, &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: offset, Count: max(length, 0)}})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.BlobType == nil || resp.ContentLength == nil {
			return errors.New("the response is not a blob; check archive-endpoint and any proxy")
		}
		data, err = readRange(resp.Body, *resp.ContentLength, *cmp.Or(resp.ContentRange, new("")), offset, length)
		return err
	})
	return data, err
}

func (c *blobContainer) List(ctx context.Context, prefix string) ([]Object, error) {
	objects, _, err := c.list(ctx, prefix, "", true)
	return objects, err
}

func (c *blobContainer) ListPage(ctx context.Context, prefix, after string) ([]Object, bool, error) {
	return c.list(ctx, prefix, after, false)
}

// list reads all pages, or those up to the first with an object. Azure may return empty ones.
func (c *blobContainer) list(ctx context.Context, prefix, after string, all bool) (objects []Object, more bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	options := &container.ListBlobsFlatOptions{
		Prefix: new(c.prefix + prefix), MaxResults: new(int32(pageKeys)), Include: container.ListBlobsInclude{Metadata: true},
	}
	if after > prefix {
		options.StartFrom = new(c.prefix + after)
	}
	pager := c.client.NewListBlobsFlatPager(options)
	for pager.More() && (all || len(objects) == 0) {
		page, err := pager.NextPage(ctx)
		if err == nil && page.Segment == nil {
			err = errors.New("the response is not a listing of a container; check archive-endpoint and any proxy")
		}
		if err != nil {
			return nil, false, c.explain("list", prefix, err)
		}
		for _, item := range page.Segment.BlobItems {
			p := item.Properties
			if item.Name == nil || p == nil || p.ContentLength == nil || p.LastModified == nil {
				return nil, false, c.explain("list", prefix, errors.New("an entry lacks its name, size or time"))
			}
			if item.Metadata["hdi_isfolder"] != nil { // such accounts list directories, and not in the order of keys
				return nil, false, c.explain("list", prefix, errors.New("the storage account has a hierarchical namespace, which is not supported"))
			}
			if key := strings.TrimPrefix(*item.Name, c.prefix); CheckKey(key) == nil && key > after {
				objects = append(objects, Object{Key: key, Size: *p.ContentLength, Modified: *p.LastModified})
			}
		}
	}
	sortByKey(objects)
	return objects, pager.More(), nil
}

func (c *blobContainer) Delete(ctx context.Context, key string) error {
	err := remoteRequest(ctx, "delete", key, c.explain, func(ctx context.Context) error {
		_, err := c.client.NewBlobClient(c.prefix+key).Delete(ctx, nil)
		return err
	})
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// azureRemedies tell an operator what to change after an error code.
var azureRemedies = map[string]string{
	"ContainerNotFound":                  "create the container, or correct the URL",
	"AuthenticationFailed":               "check the account key, or the SAS token and its expiry, and this machine's clock",
	"AuthorizationFailure":               "check the credentials, and the network rules of the storage account",
	"AuthorizationPermissionMismatch":    "a SAS token needs the permissions rwdl, and an identity the role Storage Blob Data Contributor",
	"KeyBasedAuthenticationNotPermitted": "use archive-workload-identity, or a user delegation SAS",
	"":                                   "check archive-endpoint and any proxy",
}

// explain keeps neither the text of a response nor the URL of a request: both may quote a signature.
func (c *blobContainer) explain(op, key string, err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		err = failed.Err
	}
	response, ok := errors.AsType[*azcore.ResponseError](err)
	switch {
	case !ok:
		return explainTransport(op, key, err)
	case response.ErrorCode == "BlobNotFound":
		return fmt.Errorf("%s %s: %w", op, key, ErrNotFound)
	case response.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		return fmt.Errorf("%s %s: %w", op, key, ErrShort)
	}
	text := fmt.Sprintf("status %d (%s)", response.StatusCode, cmp.Or(response.ErrorCode, "no error code"))
	if remedy := azureRemedies[response.ErrorCode]; remedy != "" {
		text += "; " + remedy
	}
	return fmt.Errorf("%s %s in container %s: %s", op, key, c.name, text)
}
