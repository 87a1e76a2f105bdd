package monitor

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/units"
)

// table is a section of a Burrow configuration. Keys are case-insensitive, as in Burrow. Importing
// a key removes it, so the keys that remain are the ignored ones.
type table map[string]any

func (t table) get(key string) any {
	for k, v := range t {
		if strings.EqualFold(k, key) {
			return v
		}
	}
	return nil
}

func (t table) sub(key string) table {
	m, _ := t.get(key).(map[string]any)
	return m
}

func (t table) text(key string) string {
	s, _ := t.get(key).(string)
	return s
}

func (t table) take(key string) any {
	for k, v := range t {
		if strings.EqualFold(k, key) {
			delete(t, k)
			return v
		}
	}
	return nil
}

// drop removes keys that need no conversion, so that they are not reported as ignored.
func (t table) drop(keys ...string) {
	for _, k := range keys {
		t.take(k)
	}
}

// move takes keys over as they are, under another name where one follows "=".
func (t table) move(to map[string]any, keys ...string) {
	for _, k := range keys {
		from, name, _ := strings.Cut(k, "=")
		if v := t.take(from); v != nil {
			to[cmp.Or(name, from)] = v
		}
	}
}

// seconds takes over durations, which Burrow writes as numbers of seconds.
func (t table) seconds(to map[string]any, keys ...string) {
	for _, k := range keys {
		from, name, _ := strings.Cut(k, "=")
		if v := t.take(from); v != nil {
			to[cmp.Or(name, from)] = fmt.Sprint(v) + "s"
		}
	}
}

// filter imports a module's group filter, including the key names that Burrow used until 2020.
func (t table) filter() map[string]any {
	groups := map[string]any{}
	for _, key := range []string{"allowlist=allow", "whitelist=allow", "denylist=deny", "blacklist=deny"} {
		from, to, _ := strings.Cut(key, "=")
		if pattern, _ := t.take("group-" + from).(string); pattern != "" {
			if other, ok := groups[to].(string); ok {
				pattern = other + "|" + pattern
			}
			groups[to] = pattern
		}
	}
	return groups
}

// names imports a module's group filter as the setting "groups".
func (t table) names(to map[string]any) {
	if groups := t.filter(); len(groups) > 0 {
		to["groups"] = groups
	}
}

// left lists what nobody has taken.
func (t table) left(path string) (keys []string) {
	for _, k := range slices.Sorted(maps.Keys(t)) {
		at := strings.TrimPrefix(path+"."+k, ".")
		if m, ok := t[k].(map[string]any); ok {
			keys = append(keys, table(m).left(at)...)
			continue
		}
		keys = append(keys, at)
	}
	return keys
}

// parseBurrow parses YAML or JSON if the file name says so, and TOML otherwise.
func parseBurrow(name string, text []byte) (table, error) {
	text, err := units.DecodeText(text)
	if err != nil {
		return nil, err
	}
	var root map[string]any
	switch strings.ToLower(filepath.Ext(name)) {
	case ".json":
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber() // a float64 would print as 1.2096e+06
		err = decoder.Decode(&root)
	case ".yaml", ".yml":
		err = yaml.Unmarshal(text, &root)
	default:
		err = toml.Unmarshal(text, &root)
	}
	return root, err
}

// checkSecurity rejects settings whose omission would silently drop encryption or authentication.
func (t table) checkSecurity() error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(t.sub("cluster"))) {
		profile := t.sub("cluster").sub(name).text("client-profile")
		switch p := t.sub("client-profile").sub(profile); {
		case profile != "" && p == nil:
			errs = append(errs, fmt.Errorf("cluster.%s: client-profile.%s is not defined", name, profile))
		case p.text("iam") != "":
			errs = append(errs, fmt.Errorf("client-profile.%s.iam: AWS MSK IAM authentication is not supported; use SCRAM or a client certificate", profile))
		}
	}
	if t.sub("zookeeper").text("tls") != "" && len(t.sub("notifier")) > 0 {
		errs = append(errs, errors.New("zookeeper.tls: TLS to ZooKeeper is not supported; a single monitor needs no zookeeper section"))
	}
	return errors.Join(errs...)
}

// ImportBurrow converts the contents of a Burrow configuration file to monitor settings in YAML.
// The extension of file selects the format. left lists the ignored keys.
func ImportBurrow(file string, text []byte) (settings []byte, left []string, err error) {
	t, err := parseBurrow(file, text)
	if err == nil {
		err = t.checkSecurity()
	}
	if err != nil {
		return nil, nil, err
	}
	out := map[string]any{}
	t.sub("general").move(out, "access-control-allow-origin=allow-origin")
	if level, ok := t.sub("logging").take("level").(string); ok {
		level = strings.ToLower(level)
		level = cmp.Or(map[string]string{"trace": "debug", "warning": "warn", "panic": "error", "fatal": "error"}[level], level)
		out["log"] = map[string]any{"level": level}
	}
	for _, name := range slices.Sorted(maps.Keys(t.sub("httpserver"))) {
		if s := t.sub("httpserver").sub(name); out["listen"] == nil {
			s.move(out, "address=listen")
			if profile, _ := s.take("tls").(string); profile != "" {
				tls := map[string]any{}
				maps.Clone(t.sub("tls").sub(profile)).move(tls, "certfile=cert-file", "keyfile=key-file")
				out["tls"] = tls
			}
		}
	}
	judge := map[string]any{}
	for name := range t.sub("storage") {
		s := t.sub("storage").sub(name)
		s.take("class-name")
		s.move(judge, "intervals")
		s.seconds(judge, "min-distance", "expire-group")
		s.names(judge)
	}
	for name := range t.sub("evaluator") {
		s := t.sub("evaluator").sub(name)
		s.take("class-name")
		s.move(judge, "minimum-complete", "allowed-lag")
	}
	if len(judge) > 0 {
		out["judge"] = judge
	}
	out["clusters"] = t.clusters()
	if n := t.notifiers(); len(n) > 0 {
		out["notify"] = n
		lease := map[string]any{}
		z := t.sub("zookeeper")
		z.move(lease, "servers", "root-path=path")
		z.seconds(lease, "timeout")
		if len(lease) > 0 {
			out["zookeeper-lease"] = lease
		}
	}
	left = t.left("")
	var b bytes.Buffer
	b.WriteString("# Converted from a Burrow configuration.\n")
	for _, k := range left {
		fmt.Fprintf(&b, "# Ignored: %s\n", k)
	}
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(out); err != nil {
		return nil, nil, err
	}
	return b.Bytes(), left, e.Close()
}

// profile takes over how a client connects. Several modules may name the same one, so the tables it rests on are emptied at the end.
func (t table) profile(module table, to map[string]any) {
	name, _ := module.take("client-profile").(string)
	p := maps.Clone(t.sub("client-profile").sub(name))
	if p == nil {
		return
	}
	p.move(to, "client-id")
	p.seconds(to, "dial-timeout")
	if name, ok := p.get("tls").(string); ok {
		tls := map[string]any{}
		maps.Clone(t.sub("tls").sub(name)).move(tls, "certfile=cert-file", "keyfile=key-file", "cafile=ca-file", "noverify=no-verify")
		to["tls"] = tls
	}
	if name, ok := p.get("sasl").(string); ok {
		sasl := map[string]any{"mechanism": "PLAIN"}
		maps.Clone(t.sub("sasl").sub(name)).move(sasl, "mechanism", "username", "password")
		to["sasl"] = sasl
	}
}

func (t table) clusters() map[string]any {
	out := map[string]any{}
	profiles := map[string]string{}
	kafkas, all := map[string]map[string]any{}, map[string]map[string]any{}
	for _, name := range slices.Sorted(maps.Keys(t.sub("cluster"))) {
		c, kafka := t.sub("cluster").sub(name), map[string]any{}
		c.take("class-name")
		c.move(kafka, "servers")
		c.seconds(kafka, "offset-refresh", "topic-refresh")
		if n, _ := strconv.Atoi(fmt.Sprint(c.get("groups-reaper-refresh"))); n > 0 {
			c.seconds(kafka, "groups-reaper-refresh=group-refresh")
		}
		profiles[strings.ToLower(name)] = c.text("client-profile")
		t.profile(c, kafka)
		cluster := map[string]any{"kafka": kafka}
		out[name], kafkas[strings.ToLower(name)], all[strings.ToLower(name)] = cluster, kafka, cluster
	}
	for _, name := range slices.Sorted(maps.Keys(t.sub("consumer"))) {
		c := t.sub("consumer").sub(name)
		of, _ := c.get("cluster").(string)
		cluster := all[strings.ToLower(of)] // Burrow lowers names of tables, but not values
		if cluster == nil {
			continue
		}
		c.take("cluster")
		filters := "kafka-groups"
		if c.take("class-name") == "kafka_zk" {
			filters = "zookeeper-groups"
			zookeeper := map[string]any{}
			c.move(zookeeper, "servers", "zookeeper-path=path")
			c.seconds(zookeeper, "zookeeper-timeout=timeout")
			cluster["zookeeper"] = zookeeper
		} else {
			c.take("servers") // those of the cluster
			if strings.EqualFold(c.text("client-profile"), profiles[strings.ToLower(of)]) {
				c.take("client-profile") // a different profile is reported as ignored
			}
			if c.get("start-latest") == true && c.get("backfill-earliest") == true { // it reads the old commits after all
				c.drop("start-latest", "backfill-earliest")
			}
			c.move(kafkas[strings.ToLower(of)], "offsets-topic", "start-latest")
		}
		rules, _ := cluster[filters].([]map[string]any)
		cluster[filters] = append(rules, c.filter())
	}
	for name := range t.sub("client-profile") {
		t.sub("client-profile").sub(name).drop("client-id", "dial-timeout", "tls", "sasl", "kafka-version") // versions are negotiated
	}
	for _, kind := range []string{"tls", "sasl"} {
		for name := range t.sub(kind) {
			t.sub(kind).sub(name).drop("certfile", "keyfile", "cafile", "noverify", "mechanism", "username", "password")
		}
	}
	return out
}

func (t table) notifiers() map[string]any {
	out := map[string]any{}
	for _, name := range slices.Sorted(maps.Keys(t.sub("notifier"))) {
		n := t.sub("notifier").sub(name)
		class, _ := n.get("class-name").(string)
		if class != "http" && class != "email" {
			continue
		}
		n.take("class-name")
		to, how := map[string]any{"once": false, "close": false}, map[string]any{}
		n.seconds(to, "interval=every", "send-interval=remind")
		to["remind"] = cmp.Or[any](to["remind"], to["every"], "60s")
		if v := n.take("threshold"); v != nil {
			number := fmt.Sprint(v)
			to["threshold"] = cmp.Or(map[string]string{"0": "OK", "1": "OK", "2": "WARN", "3": "ERR"}[number], number)
		}
		n.move(to, "send-once=once", "send-close=close", "template-open=open-file", "template-close=over-file", "extras")
		n.names(to)
		tls := map[string]any{}
		if n.move(tls, "extra-ca=extra-ca-file", "noverify=no-verify"); len(tls) > 0 {
			how["tls"] = tls
		}
		if class == "http" {
			n.move(how, "url-open=url", "url-close=over-url", "method-open=method", "method-close=over-method", "headers", "username", "password")
			n.seconds(how, "timeout")
			to["http"] = how
		} else {
			how["server"] = fmt.Sprintf("%v:%v", n.take("server"), n.take("port"))
			n.move(how, "from", "username", "password", "auth-type=auth")
			list, _ := n.take("to").(string)
			var all []string
			for a := range strings.SplitSeq(list, ",") {
				all = append(all, strings.TrimSpace(a))
			}
			how["to"] = all
			to["mail"] = how
		}
		out[name] = to
	}
	return out
}
