package conf

import (
	"cmp"
	"fmt"
	"strconv"
)

// Shared returns the settings that must be the same on all brokers, by flag name. If they differ,
// the outcome of a request depends on the broker that receives it. No value is secret.
func (s Settings) Shared() map[string]string {
	shared := map[string]string{}
	for name, value := range map[string]any{
		"auth": cmp.Or(s.Auth.Mode, AuthOff), "oidc-issuer": strconv.Quote(s.Auth.OIDCIssuer), "oidc-audience": strconv.Quote(s.Auth.OIDCAudience),
		"oidc-groups-claim": strconv.Quote(s.Auth.OIDCGroupsClaim),

		"tls-cert-file": setOrUnset(s.TLS.CertFile != ""), "peer-tls-cert-file": setOrUnset(s.PeerTLS.CertFile != ""),
		"kafka-port": setOrUnset(s.Kafka.Enabled), "kafka-external-port": setOrUnset(s.KafkaExternal.Enabled),
		"kafka-external-relay": s.KafkaExternal.Relay,

		// Discovery gives clients one set of ports for all brokers.
		"client-port": s.ClientPort, "producer-port": s.ProducerPort, "consumer-port": s.ConsumerPort,
		"producer-binary-port": s.ProducerBinaryPort,

		"topic-auto-create": s.TopicAutoCreate, "default-partitions": s.DefaultPartitions, "default-partitioner": s.DefaultPartitioner,
		"max-partitions": s.MaxPartitions, "max-partitions-per-principal": s.MaxPrincipalPartitions,
		"retention-age": s.RetentionAge, "retention-bytes": s.RetentionBytes, "group-retention": s.GroupRetention,
		"local-retention-age": s.LocalRetentionAge, "local-retention-bytes": s.LocalRetentionBytes,
		"max-record-bytes": s.MaxRecordBytes, "max-request-bytes": s.MaxRequestBytes,
		"idempotency-window": s.IdempotencyWindow, "consumer-idle-timeout": s.ConsumerIdleTimeout,
		"transaction-max-timeout": s.TransactionMaxTimeout, "transactional-id-retention": s.TransactionalIDRetention,
		"archive-url":     strconv.Quote(s.Archive.URL),
		"backup-interval": s.BackupInterval, "backup-retention": s.BackupRetention,
		"schema-registry-url": strconv.Quote(s.SchemaRegistry.URL),
		"lease":               s.Lease,
	} {
		shared[name] = fmt.Sprint(value)
	}
	return shared
}

func setOrUnset(set bool) string {
	if set {
		return "set"
	}
	return "unset"
}
