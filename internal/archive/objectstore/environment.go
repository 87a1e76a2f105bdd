package objectstore

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/units"
	"gopkg.in/ini.v1"
)

// OpenFromEnvironment is Open for a command. It fills the empty fields of cfg from the brokers'
// variables. If those have no credentials, it uses the configuration of the AWS CLI.
func OpenFromEnvironment(cfg Config, getenv func(string) string) (_ Store, err error) {
	env := func(name string) string { return strings.TrimSpace(getenv(name)) }
	cfg.URL = cmp.Or(cfg.URL, getenv("SKEIN_ARCHIVE_URL")) // brokers take a space for a part of the prefix
	for name, field := range map[string]*string{
		"ENDPOINT": &cfg.Endpoint, "REGION": &cfg.Region, "CA_FILE": &cfg.CAFile, "ENCRYPTION": &cfg.Encryption,
		"ACCESS_KEY": &cfg.AccessKey, "SECRET_KEY": &cfg.SecretKey, "SESSION_TOKEN": &cfg.SessionToken,
	} {
		*field = cmp.Or(*field, env("SKEIN_ARCHIVE_"+name))
	}
	for name, field := range map[string]*bool{"HOST_STYLE": &cfg.HostStyle, "WORKLOAD_IDENTITY": &cfg.WorkloadIdentity} {
		if text := env("SKEIN_ARCHIVE_" + name); text != "" && !*field {
			if *field, err = units.ParseBool(text); err != nil {
				return nil, fmt.Errorf("SKEIN_ARCHIVE_%s: %w", name, err)
			}
		}
	}
	var profile *awsProfile
	if strings.HasPrefix(strings.ToLower(cfg.URL), "s3:") && !cfg.hasKeys() && !cfg.WorkloadIdentity {
		if profile, err = cfg.addAWS(env); err != nil {
			return nil, err
		}
	}
	return open(cfg, profile, zerolog.Nop())
}

// addAWS fills the empty fields of c from the variables and the profile of the AWS CLI. It returns the
// profile if that must be asked for its keys.
func (c *Config) addAWS(env func(string) string) (*awsProfile, error) {
	name, home := cmp.Or(env("AWS_PROFILE"), "default"), cmp.Or(env("HOME"), env("USERPROFILE"))
	settings, found := map[string]string{}, false
	for _, file := range []struct{ variable, base, section string }{
		{"AWS_CONFIG_FILE", "config", name}, {"AWS_CONFIG_FILE", "config", "profile " + name}, {"AWS_SHARED_CREDENTIALS_FILE", "credentials", name},
	} {
		path := cmp.Or(env(file.variable), filepath.Join(home, ".aws", file.base))
		text, err := os.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, err
		}
		if text, err = units.DecodeText(text); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		parsed, err := ini.LoadSources(ini.LoadOptions{InsensitiveKeys: true, SpaceBeforeInlineComment: true}, text)
		if err != nil { // the error quotes a line, which may hold a key
			return nil, fmt.Errorf("%s: every line must be [PROFILE], NAME = VALUE or a comment", path)
		}
		if section, err := parsed.GetSection(file.section); err == nil {
			maps.Copy(settings, section.KeysHash())
			found = true
		}
	}
	c.Endpoint = cmp.Or(c.Endpoint, env("AWS_ENDPOINT_URL_S3"), env("AWS_ENDPOINT_URL"), settings["endpoint_url"])
	c.HostStyle = c.HostStyle || settings["addressing_style"] == "virtual"
	if c.Endpoint != "" { // Amazon S3 reports the region of a bucket, which need not be the user's default
		c.Region = cmp.Or(c.Region, env("AWS_REGION"), env("AWS_DEFAULT_REGION"), settings["region"])
	}
	if !strings.HasPrefix(c.Endpoint, "http:") {
		c.CAFile = cmp.Or(c.CAFile, env("AWS_CA_BUNDLE"), settings["ca_bundle"])
	}
	c.AccessKey, c.SecretKey, c.SessionToken = env("AWS_ACCESS_KEY_ID"), env("AWS_SECRET_ACCESS_KEY"), env("AWS_SESSION_TOKEN")
	switch {
	case c.AccessKey != "" && c.SecretKey != "":
		return nil, nil
	case c.hasKeys():
		return nil, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
	case !found:
		return nil, fmt.Errorf("%s; there is also no AWS_ACCESS_KEY_ID and no AWS profile %q", needsKeys, name)
	case settings["role_arn"] != "":
		return nil, fmt.Errorf("the AWS profile %q assumes a role; %s", name, exportKeys)
	case settings["aws_access_key_id"] != "" && settings["aws_secret_access_key"] != "":
		c.AccessKey, c.SecretKey, c.SessionToken = settings["aws_access_key_id"], settings["aws_secret_access_key"], settings["aws_session_token"]
		return nil, nil
	}
	return &awsProfile{credentials.FileAWSCredentials{Profile: name}}, nil
}

const exportKeys = "set the variables that 'aws configure export-credentials --format env' prints"

// awsProfile gets its keys from a credential process or a session of single sign-on.
type awsProfile struct{ credentials.FileAWSCredentials }

func (p *awsProfile) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := p.FileAWSCredentials.RetrieveWithCredContext(cc)
	if err == nil && keys.AccessKeyID == "" { // minio-go would send anonymous requests
		err = errors.New("it has no keys; " + exportKeys)
	}
	if err != nil {
		return keys, fmt.Errorf("AWS profile %q: %w", p.Profile, err)
	}
	return keys, nil
}
