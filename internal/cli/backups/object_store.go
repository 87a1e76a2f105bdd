package backups

import (
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// storeFlags name an object store. Credentials have no flags, because other users of the machine can
// see those.
type storeFlags objectstore.Config

func (s *storeFlags) register(f *pflag.FlagSet) {
	f.StringVar(&s.URL, "from", "", "`URL` of the store: s3://bucket/prefix, azblob://account/container/prefix or file:///directory (env SKEIN_ARCHIVE_URL)")
	f.StringVar(&s.Endpoint, "archive-endpoint", "", "`URL` of an S3-compatible server or an Azure storage account (env SKEIN_ARCHIVE_ENDPOINT)")
	f.StringVar(&s.Region, "archive-region", "", "`REGION` of the bucket (env SKEIN_ARCHIVE_REGION)")
	f.StringVar(&s.CAFile, "archive-ca-file", "", "PEM `FILE` with the CAs that verify the store (env SKEIN_ARCHIVE_CA_FILE)")
	f.BoolVar(&s.HostStyle, "archive-host-style", false, "address the bucket as a subdomain of the endpoint (env SKEIN_ARCHIVE_HOST_STYLE)")
}

// openStore returns the store that the flags and the environment name. It sends no request.
func (a commands) openStore(c *cobra.Command, s *storeFlags) (objectstore.Store, error) {
	if s.URL == "" && a.Getenv("SKEIN_ARCHIVE_URL") == "" {
		return nil, command.Usagef(c, "name the store with --from or SKEIN_ARCHIVE_URL")
	}
	store, err := objectstore.OpenFromEnvironment(objectstore.Config(*s), a.Getenv)
	if err != nil {
		return nil, command.Usage(c, err)
	}
	return store, nil
}
