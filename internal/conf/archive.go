package conf

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Archive locates the object store. It converts to objectstore.Config, and contains secrets.
type Archive struct {
	URL              string // empty without an object store
	Endpoint, Region string

	HostStyle          bool
	CAFile, Encryption string

	AccessKey, SecretKey, SessionToken string
	WorkloadIdentity                   bool
}

var archiveSettings = section("Object storage", everyone,
	text("archive-url", "", "`s3://bucket/prefix`, `azblob://account/container/prefix` or `file:///directory`",
		"Object store for backups and tiered topics. All brokers need the same one. The bucket, container or directory must exist.",
		func(s *Settings) *string { return &s.Archive.URL }),
	text("archive-endpoint", "", "an http or https URL", "Server of an S3-compatible store, or URL of a storage account. The default is Amazon S3, or Azure's public cloud.",
		func(s *Settings) *string { return &s.Archive.Endpoint }),
	text("archive-region", "", "a region", "Region of the bucket. By default the broker asks the store.",
		func(s *Settings) *string { return &s.Archive.Region }),
	onOff("archive-host-style", "false", "Address the bucket as a subdomain of `archive-endpoint`, for a store that rejects path-style URLs.",
		func(s *Settings) *bool { return &s.Archive.HostStyle }),
	text("archive-ca-file", "", "a PEM file", "CAs that verify the certificate of `archive-endpoint`, instead of the system's.",
		func(s *Settings) *string { return &s.Archive.CAFile }),
	text("archive-encryption", "", "`AES256`, `aws:kms`, or the id, ARN or alias of a KMS key",
		"Server-side encryption that each upload asks for. By default the bucket decides.",
		func(s *Settings) *string { return &s.Archive.Encryption }),
	// A secret must accept any text, because the error for an invalid value quotes it.
	text("archive-access-key", "", "any text", "Access key id for an `s3://` store.",
		func(s *Settings) *string { return &s.Archive.AccessKey }),
	text("archive-secret-key", "", "any text", "Secret of `archive-access-key`, or an Azure account key. Prefer the variable: other users of the machine can see flags.",
		func(s *Settings) *string { return &s.Archive.SecretKey }),
	text("archive-session-token", "", "any text", "Session token of a temporary `archive-access-key`, or an Azure SAS token. The broker cannot renew it.",
		func(s *Settings) *string { return &s.Archive.SessionToken }),
	onOff("archive-workload-identity", "false", "Use workload identity instead of keys. On Azure: Microsoft Entra Workload ID. On AWS: IRSA, EKS Pod Identity, an ECS task role "+
		"or the instance metadata service.", func(s *Settings) *bool { return &s.Archive.WorkloadIdentity }),
	automatic("0 for no backups", duration("backup-interval", "30s", 100*time.Millisecond, 6*time.Hour,
		"Time between two cuts of the continuous backup to `archive-url`. Losing the cluster loses the records since the last cut.",
		func(s *Settings) *time.Duration { return &s.BackupInterval })),
	duration("backup-retention", "24h", time.Second, 365*day, "How far back a restore can go. At least four times `backup-interval`."+keptIfUnset,
		func(s *Settings) *time.Duration { return &s.BackupRetention }),
)

// checkArchive rejects credentials in the URLs, which are logged. objectstore.Open checks the rest.
func (s *Settings) checkArchive(map[string]value, system) error {
	a := s.Archive
	if strings.ContainsAny(a.Endpoint, "@?") || !strings.HasPrefix(a.URL, "file:///") && strings.ContainsAny(a.URL, "@?") {
		return errors.New("archive-url and archive-endpoint must not contain credentials or a query; set archive-access-key and archive-secret-key")
	}
	if s.BackupRetention < 4*s.BackupInterval {
		return fmt.Errorf("%w settings: backup-retention must be at least four times backup-interval", topology.ErrInvalid)
	}
	if a.URL == "" && (s.LocalRetentionAge > 0 || s.LocalRetentionBytes > 0) {
		return errors.New("local-retention-age and local-retention-bytes need archive-url")
	}
	// The default says nothing about a cluster whose retention-age is not given.
	hasAgeLimit := s.RetentionAge > 0 && slices.Contains(s.ExplicitRetention, RetentionAge)
	if hasAgeLimit && s.LocalRetentionAge > s.RetentionAge {
		return fmt.Errorf("%w settings: local-retention-age must not exceed retention-age, which is %s", topology.ErrInvalid, s.RetentionAge)
	}
	if s.RetentionBytes > 0 && s.LocalRetentionBytes > s.RetentionBytes {
		return fmt.Errorf("%w settings: local-retention-bytes must not exceed retention-bytes, which is %d", topology.ErrInvalid, s.RetentionBytes)
	}
	return nil
}
