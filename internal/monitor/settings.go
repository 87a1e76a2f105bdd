package monitor

import (
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

// Settings are what a settings file holds. docs/operate/monitor.md describes them.
type Settings struct {
	Listen      string              `yaml:"listen"`       // of API and metrics; default 127.0.0.1:8000
	TLS         *ListenerTLS        `yaml:"tls"`          // serve HTTPS instead of HTTP
	Token       string              `yaml:"token"`        // that writes have to bring
	TokenFile   string              `yaml:"token-file"`   // file that holds it instead
	AllowOrigin string              `yaml:"allow-origin"` // Access-Control-Allow-Origin
	Snapshots   string              `yaml:"snapshots"`    // folder that keeps windows over a restart; empty: none
	Log         LogSettings         `yaml:"log"`
	Judge       JudgeSettings       `yaml:"judge"`
	Clusters    map[string]*Cluster `yaml:"clusters"`
	Notify      map[string]*Notify  `yaml:"notify"`

	Lease      *lag.ZooKeeperSettings `yaml:"zookeeper-lease"` // one of several monitors notifies
	SkeinLease *SkeinLeaseSettings    `yaml:"skein-lease"`     // the same through a Skein cluster
}

// ListenerTLS is the certificate of the monitor's own listener.
type ListenerTLS struct {
	CertFile string `yaml:"cert-file"`
	KeyFile  string `yaml:"key-file"`
}

// LogSettings say what is logged.
type LogSettings struct {
	Level  string `yaml:"level"`  // debug, info, warn, error; default info
	Format string `yaml:"format"` // json or console; default json
}

// JudgeSettings say how groups are judged; zero fields mean the defaults of [lag.Config] and [lag.Limits].
type JudgeSettings struct {
	Intervals       int           `yaml:"intervals"`
	MinDistance     time.Duration `yaml:"min-distance"`
	AllowedLag      int64         `yaml:"allowed-lag"`
	MinimumComplete float64       `yaml:"minimum-complete"`
	StopAfterLeast  time.Duration `yaml:"stop-after-least"`
	StopAfterMost   time.Duration `yaml:"stop-after-most"`
	Strict          bool          `yaml:"strict-burrow"`
	ExpireGroup     time.Duration `yaml:"expire-group"`
	ExpireTopic     time.Duration `yaml:"expire-topic"`
	EmptyGrace      time.Duration `yaml:"empty-grace"`
	MaxPartitions   int           `yaml:"max-partitions"`
	Groups          Names         `yaml:"groups"`
}

// Names choose by regular expressions that match anywhere in a name.
type Names struct {
	Allow string `yaml:"allow"`
	Deny  string `yaml:"deny"`
}

// Cluster is a cluster to watch: one of Kafka and Skein, and offsets that old consumers keep in ZooKeeper.
type Cluster struct {
	Kafka     *lag.KafkaSettings     `yaml:"kafka"`
	Skein     *SkeinSettings         `yaml:"skein"`
	ZooKeeper *lag.ZooKeeperSettings `yaml:"zookeeper"`
	Groups    Names                  `yaml:"groups"` // besides those of judge

	// Filters for a single source. A group must match one of the entries, if there are any.
	KafkaGroups     []Names `yaml:"kafka-groups"`
	ZooKeeperGroups []Names `yaml:"zookeeper-groups"`
}

// SkeinSettings describe a Skein cluster.
type SkeinSettings struct {
	Brokers []string      `yaml:"brokers"` // HOST[:PORT] or URL of some; required
	Refresh time.Duration `yaml:"refresh"` // between two looks; default 10s

	TLS  *lag.TLSSettings `yaml:"tls"`
	Auth SkeinAuth        `yaml:"auth"`
}

// SkeinAuth holds a user and password, or a token, for a Skein cluster.
type SkeinAuth struct {
	Username     string `yaml:"username"`
	Password     string `yaml:"password"`
	PasswordFile string `yaml:"password-file"`
	Token        string `yaml:"token"`
	TokenFile    string `yaml:"token-file"` // read for each request
}

// SkeinLeaseSettings describe a lease that is kept in a topic of a Skein cluster.
type SkeinLeaseSettings struct {
	Brokers []string      `yaml:"brokers"` // as in SkeinSettings; required
	Topic   string        `yaml:"topic"`   // monitors with the same one share the lease; default monitor-lease
	Timeout time.Duration `yaml:"timeout"` // of silence, after which another monitor takes the lease; default 15s

	TLS  *lag.TLSSettings `yaml:"tls"`
	Auth SkeinAuth        `yaml:"auth"`
}

// Notify is somebody to tell.
type Notify struct {
	Clusters  string            `yaml:"clusters"`
	Groups    Names             `yaml:"groups"`
	Threshold string            `yaml:"threshold"` // OK, WARN or ERR; default WARN
	LeastLag  int64             `yaml:"least-lag"`
	LeastAge  time.Duration     `yaml:"least-age"`
	Every     time.Duration     `yaml:"every"`  // between two looks at the groups; the shortest of all counts; default 60s
	Remind    time.Duration     `yaml:"remind"` // tell again of an incident that goes on; default never
	Once      *bool             `yaml:"once"`   // tell of an incident once; default unless remind is set
	Close     *bool             `yaml:"close"`  // tell when it is over; default true
	Extras    map[string]string `yaml:"extras"`
	HTTP      *HTTPSettings     `yaml:"http"`
	Mail      *MailSettings     `yaml:"mail"`

	Open     string `yaml:"open"`      // template of a message; default: see templates.go
	OpenFile string `yaml:"open-file"` // file that holds it instead
	Over     string `yaml:"over"`      // of that which tells of the end
	OverFile string `yaml:"over-file"` // file that holds it instead
}

// HTTPSettings describe a request.
type HTTPSettings struct {
	URL          string            `yaml:"url"` // a template; required
	OverURL      string            `yaml:"over-url"`
	Method       string            `yaml:"method"` // default POST
	OverMethod   string            `yaml:"over-method"`
	Headers      map[string]string `yaml:"headers"`
	Username     string            `yaml:"username"`
	Password     string            `yaml:"password"`
	PasswordFile string            `yaml:"password-file"`
	Timeout      time.Duration     `yaml:"timeout"`  // default 5s
	Attempts     int               `yaml:"attempts"` // default 4
	TLS          *lag.TLSSettings  `yaml:"tls"`
}

// MailSettings describe a mail.
type MailSettings struct {
	Server       string           `yaml:"server"` // host:port; required
	From         string           `yaml:"from"`   // required
	To           []string         `yaml:"to"`     // required
	Auth         string           `yaml:"auth"`   // plain or cram-md5; default none
	Username     string           `yaml:"username"`
	Password     string           `yaml:"password"`
	PasswordFile string           `yaml:"password-file"`
	Timeout      time.Duration    `yaml:"timeout"` // default 30s
	TLS          *lag.TLSSettings `yaml:"tls"`
}
