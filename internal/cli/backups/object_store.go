package backups

import (
	"cmp"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// storeFlags name an object store. Its credentials come only from the broker's variables, because
// other users of the machine can see flags.
type storeFlags struct{ url, endpoint, region string }

func (s *storeFlags) register(f *pflag.FlagSet) {
	f.StringVar(&s.url, "from", "", "`URL` of the store: s3://bucket/prefix or file:///directory (env SKEIN_ARCHIVE_URL)")
	f.StringVar(&s.endpoint, "archive-endpoint", "", "`URL` of an S3-compatible server (env SKEIN_ARCHIVE_ENDPOINT)")
	f.StringVar(&s.region, "archive-region", "", "`REGION` of the bucket (env SKEIN_ARCHIVE_REGION)")
}

// openStore returns the store that the flags and the environment name. It sends no request.
func (a commands) openStore(c *cobra.Command, s *storeFlags) (objectstore.Store, error) {
	cfg := objectstore.Config{
		URL:      cmp.Or(s.url, a.Getenv("SKEIN_ARCHIVE_URL")),
		Endpoint: cmp.Or(s.endpoint, a.Getenv("SKEIN_ARCHIVE_ENDPOINT")), Region: cmp.Or(s.region, a.Getenv("SKEIN_ARCHIVE_REGION")),
		AccessKey: a.Getenv("SKEIN_ARCHIVE_ACCESS_KEY"), SecretKey: a.Getenv("SKEIN_ARCHIVE_SECRET_KEY"),
	}
	if cfg.URL == "" {
		return nil, command.Usagef(c, "name the store with --from or SKEIN_ARCHIVE_URL")
	}
	var err error
	if cfg.WorkloadIdentity, err = units.ParseBool(cmp.Or(a.Getenv("SKEIN_ARCHIVE_WORKLOAD_IDENTITY"), "false")); err != nil {
		return nil, command.Usagef(c, "SKEIN_ARCHIVE_WORKLOAD_IDENTITY: %w", err)
	}
	store, err := objectstore.Open(cfg)
	if err != nil {
		return nil, command.Usagef(c, "%w", err)
	}
	return store, nil
}
