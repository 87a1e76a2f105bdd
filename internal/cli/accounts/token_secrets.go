package accounts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/spf13/cobra"
)

// The names under which Amazon's SDKs look for the parts of an SQS key.
const (
	accessKeyIDVariable     = "AWS_ACCESS_KEY_ID"
	secretAccessKeyVariable = "AWS_SECRET_ACCESS_KEY"
)

func (a commands) tokensGenerateCommand() *cobra.Command {
	var sqs bool
	c := &cobra.Command{
		Use: "generate", Short: "Print a new secret, without storing it in any cluster",
		Long: `Print a random token or SQS key, for "broker tokens import" or "broker apply".
The command needs no broker.`,
		Example: `  broker tokens generate > token.txt
  broker tokens generate --sqs > sqs.env`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return a.printSecret(auth.GenerateToken(sqs)) },
	}
	c.Flags().BoolVar(&sqs, "sqs", false, "print a key for SQS clients, as environment variables")
	return c
}

func (a commands) tokensImportCommand() *cobra.Command {
	var file, expires, description string
	var asJSON bool
	c := &cobra.Command{
		Use: "import USER --secret-file FILE --expires TIME", Short: "Store a given token or SQS key, or change its expiry",
		Long: `Make this cluster accept a token or SQS key that "broker tokens generate" or
"broker tokens create" has printed, so that a client can use one credential at
two sites. If the user has that token already, the command sets its expiry.
A token that this cluster has revoked, also by deleting its user, is rejected.`,
		Example: `  broker tokens import worker --secret-file sqs.env --expires 2030-01-01 --context standby`,
		Args:    cobra.ExactArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) (err error) {
		if file == "" || expires == "" {
			return command.Usagef(c, "--secret-file and --expires are required")
		}
		r := core.TokenImport{User: args[0], Description: description}
		r.Expires, err = ParseExpiry(expires)
		if err != nil {
			return command.Usagef(c, "--expires: %w", err)
		}
		r.TokenSecret, err = a.readTokenSecret(file)
		if err != nil {
			return command.Usagef(c, "--secret-file: %w", err)
		}
		token, err := client.ImportToken(ctx, r)
		if err != nil {
			return command.Explain(err, "token")
		}
		if asJSON {
			return a.PrintJSON(token)
		}
		a.Notef("Token %s expires at %s.", token.ID, token.Expires.UTC().Format(time.RFC3339))
		return nil
	})
	c.Flags().StringVar(&file, "secret-file", "", "`FILE` with the token or SQS key; - for stdin")
	c.Flags().StringVar(&expires, "expires", "", "a date or `TIME` within ten years, in UTC unless it has a zone")
	c.Flags().StringVar(&description, "description", "", "what the token is for (default: unchanged)")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

// ParseExpiry reads a time without a zone as UTC, so that it means the same at all sites.
func ParseExpiry(text string) (time.Time, error) {
	t, err := units.ParseTime(text, time.UTC)
	if err != nil || t.Year() <= 1970 { // a year or a number of seconds was read as milliseconds
		return time.Time{}, fmt.Errorf("invalid time %.40q: use a date (2030-01-01) or RFC 3339 (2030-01-01T08:00:00Z)", text)
	}
	return t, nil
}

func (a commands) printSecret(s core.TokenSecret) error {
	text := s.Secret
	if text == "" {
		text = fmt.Sprintf("%s=%s\n%s=%s", accessKeyIDVariable, s.AccessKeyID, secretAccessKeyVariable, s.SecretAccessKey)
	}
	_, err := fmt.Fprintln(a.Out, text)
	return err
}

func (a commands) readTokenSecret(file string) (core.TokenSecret, error) {
	if file != "-" {
		return ReadTokenSecret(file)
	}
	if a.Terminal(a.In) {
		return core.TokenSecret{}, errors.New("stdin is a terminal, which would display the secret; use a pipe or a file")
	}
	text, err := io.ReadAll(io.LimitReader(units.NewTextReader(a.In), apiclient.MaxSecretBytes))
	if err != nil {
		return core.TokenSecret{}, err
	}
	return parseTokenSecret(string(text))
}

// ReadTokenSecret returns the valid secret in a file as printSecret writes it. The path may also be a
// directory with a file for each variable of an SQS key, as Kubernetes mounts a Secret.
func ReadTokenSecret(path string) (core.TokenSecret, error) {
	info, err := os.Stat(path)
	if err != nil {
		if _, notASecret := parseTokenSecret(filepath.Base(path)); notASecret == nil {
			return core.TokenSecret{}, errors.New("must name a file, not the token itself")
		}
		return core.TokenSecret{}, err
	}
	if !info.IsDir() {
		text, err := apiclient.ReadSecret(path)
		if err != nil {
			return core.TokenSecret{}, err
		}
		return parseTokenSecret(text)
	}
	var variables string
	for _, name := range []string{accessKeyIDVariable, secretAccessKeyVariable} {
		value, err := apiclient.ReadSecret(filepath.Join(path, name))
		if err != nil {
			return core.TokenSecret{}, err
		}
		variables += name + "=" + value + "\n"
	}
	return parseTokenSecret(variables)
}

// parseTokenSecret ignores other variables beside an SQS key, such as its region. It also reads the
// spelling of Amazon's credentials file.
func parseTokenSecret(text string) (s core.TokenSecret, _ error) {
	parts := map[string]*string{accessKeyIDVariable: &s.AccessKeyID, secretAccessKeyVariable: &s.SecretAccessKey}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		name = strings.TrimPrefix(name, "export ")
		part := parts[strings.ToUpper(strings.TrimSpace(name))]
		if part == nil {
			continue
		}
		value, _, _ = strings.Cut(value, " #")
		value = strings.Trim(strings.TrimSpace(value), `"'`)
		if *part != "" && *part != value {
			return core.TokenSecret{}, errors.New("the file has several SQS keys; keep one")
		}
		*part = value
	}
	if s.SQSKey == (core.SQSKey{}) {
		s.Secret = strings.TrimSpace(text)
	}
	_, err := auth.CheckTokenSecret(s)
	return s, err
}
