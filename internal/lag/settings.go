package lag

import (
	"cmp"
	"fmt"
	"time"
)

// SettingError says what is wrong with one setting. Constructors join all that they find with errors.Join, and the reader of the settings
// file adds the line.
type SettingError struct {
	Key string // path below the settings struct, as in the file: "sasl.mechanism", "servers[1]"
	Err error  // what is wrong and what is allowed
}

func (e *SettingError) Error() string { return fmt.Sprintf("%s: %v", e.Key, e.Err) }
func (e *SettingError) Unwrap() error { return e.Err }

// SettingErrors collects the errors of a constructor, which returns them with errors.Join.
type SettingErrors []error

// Add records err for the setting key, unless it is nil.
func (l *SettingErrors) Add(key string, err error) {
	if err != nil {
		*l = append(*l, &SettingError{Key: key, Err: err})
	}
}

// Addf records a formatted error for the setting key.
func (l *SettingErrors) Addf(key, format string, args ...any) {
	l.Add(key, fmt.Errorf(format, args...))
}

// Duration returns d, or def if d is zero. It records an error for a duration below one second.
func (l *SettingErrors) Duration(key string, d, def time.Duration) time.Duration {
	if d != 0 && d < time.Second {
		l.Addf(key, "must be at least 1s, got %v", d)
	}
	return cmp.Or(d, def)
}

// KafkaSettings describe how to watch an Apache Kafka cluster. Zero fields mean their defaults, which the constructor of the source fills in.
type KafkaSettings struct {
	Servers       []string      `yaml:"servers"`        // host:port of some brokers; required
	Mode          string        `yaml:"mode"`           // where commits are read: topic, admin, or auto (topic, else admin); default auto
	OffsetsTopic  string        `yaml:"offsets-topic"`  // default __consumer_offsets
	StartLatest   bool          `yaml:"start-latest"`   // do not read commits from before the start
	OffsetRefresh time.Duration `yaml:"offset-refresh"` // between two looks at the ends of partitions; default 10s
	TopicRefresh  time.Duration `yaml:"topic-refresh"`  // between two looks at the list of topics; default 60s
	GroupRefresh  time.Duration `yaml:"group-refresh"`  // between two looks at the list of groups and their members; default 60s
	ClientID      string        `yaml:"client-id"`      // default skein-monitor
	DialTimeout   time.Duration `yaml:"dial-timeout"`   // default 10s
	TLS           *TLSSettings  `yaml:"tls"`            // no TLS without it
	SASL          *SASLSettings `yaml:"sasl"`           // no SASL without it
}

// TLSSettings describe a client's side of TLS. An empty value means the certificates of the system.
type TLSSettings struct {
	CAFile      string `yaml:"ca-file"`       // certificates to trust instead of the system's
	ExtraCAFile string `yaml:"extra-ca-file"` // certificates to trust in addition
	CertFile    string `yaml:"cert-file"`     // a certificate of our own; together with KeyFile
	KeyFile     string `yaml:"key-file"`      // its key
	ServerName  string `yaml:"server-name"`   // name to check instead of the host
	NoVerify    bool   `yaml:"no-verify"`     // do not check the server's certificate
}

// SASLSettings describe how to log in to a Kafka cluster.
type SASLSettings struct {
	Mechanism    string `yaml:"mechanism"`     // PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER; required
	Username     string `yaml:"username"`      // for PLAIN and SCRAM
	Password     string `yaml:"password"`      // for PLAIN and SCRAM
	PasswordFile string `yaml:"password-file"` // file that holds the password instead, read at each login
	Token        string `yaml:"token"`         // for OAUTHBEARER
	TokenFile    string `yaml:"token-file"`    // file that holds the token instead, read at each login
}

// ZooKeeperSettings describe a ZooKeeper ensemble, for the lease and for offsets that old consumers keep there.
type ZooKeeperSettings struct {
	Servers []string      `yaml:"servers"` // host:port; required
	Timeout time.Duration `yaml:"timeout"` // of the session; default 6s
	Path    string        `yaml:"path"`    // offsets: the parent of /consumers, default the root; lease: that of the lock, default /skein
	Refresh time.Duration `yaml:"refresh"` // between two looks for new groups; default 60s
}
