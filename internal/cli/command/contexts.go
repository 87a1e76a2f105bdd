package command

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// contextsFile holds named connections. It can contain secrets, so only its owner may access it.
type contextsFile struct {
	Current  string              `json:"current,omitempty"`
	Contexts map[string]settings `json:"contexts"`
}

func (f contextsFile) require(name string) error {
	if _, ok := f.Contexts[name]; !ok {
		return fmt.Errorf("unknown context %q; see 'broker contexts list'", name)
	}
	return nil
}

// contextsPath returns "" if the environment names no configuration directory.
func (conn *Connection) contextsPath() string {
	dir := cmp.Or(conn.env.Getenv("XDG_CONFIG_HOME"), conn.env.Getenv("APPDATA"))
	if home := conn.env.Getenv("HOME"); dir == "" && home != "" {
		dir = filepath.Join(home, ".config")
	}
	if path := conn.env.Getenv("SKEIN_CONTEXTS_FILE"); path != "" || dir == "" {
		return path
	}
	return filepath.Join(dir, "skein", "contexts.json")
}

func (conn *Connection) readContexts() (file contextsFile, _ error) {
	path := conn.contextsPath()
	info, err := os.Stat(path)
	if err != nil || info.Size() == 0 {
		return file, nil // a service account's home directory is often missing or inaccessible
	}
	if runtime.GOOS != "windows" && info.Mode().Perm()&0o077 != 0 {
		return file, fmt.Errorf("other users can access the contexts file; run: chmod 600 %s", path)
	}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &file)
	}
	if err != nil {
		return file, fmt.Errorf("read contexts from %s: %w", path, err)
	}
	return file, nil
}

// updateContexts applies change and replaces the file atomically.
func (conn *Connection) updateContexts(change func(*contextsFile) error) error {
	path := conn.contextsPath()
	if path == "" {
		return errors.New("no location for the contexts file: set HOME or SKEIN_CONTEXTS_FILE")
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("the contexts file %s is not a regular file", path)
	}
	file, err := conn.readContexts()
	if err != nil {
		return err
	}
	if file.Contexts == nil {
		file.Contexts = map[string]settings{}
	}
	if err := change(&file); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	tmp, err := os.CreateTemp(filepath.Dir(path), ".contexts-*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	enc := json.NewEncoder(tmp)
	enc.SetIndent("", "  ")
	if err := errors.Join(enc.Encode(file), tmp.Sync(), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), path)
}

func (conn *Connection) ContextsCommand() *cobra.Command {
	return Group("contexts", "Manage named connection settings",
		`A context stores a cluster's address and your credentials. Commands use the current
context unless --broker or SKEIN_BROKER is set; --context selects another one.`,
		conn.contextsListCommand(), conn.contextsSetCommand(), conn.contextsUseCommand(), conn.contextsDeleteCommand())
}

func (conn *Connection) contextsListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List contexts, without their secrets",
		Example: `  broker contexts list`,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			file, err := conn.readContexts()
			if err != nil {
				return err
			}
			t := NewTable("CURRENT", "NAME", "BROKER", "LOGIN")
			for _, name := range slices.Sorted(maps.Keys(file.Contexts)) {
				n, current, login := file.Contexts[name], "", "none"
				if name == cmp.Or(conn.env.Getenv("SKEIN_CONTEXT"), file.Current) {
					current = "*"
				}
				switch {
				case n.User != "":
					login = "user " + n.User
				case n.Token+n.TokenFile != "":
					login = "token"
				case n.CertFile != "":
					login = "certificate"
				}
				t.Row(current, name, n.Broker, login)
			}
			return t.Write(conn.env.Out)
		},
	}
}

func (conn *Connection) contextsSetCommand() *cobra.Command {
	return &cobra.Command{
		Use: "set NAME", Short: "Create or update a context from the connection flags",
		Long: `Store the connection flags under a name. Files are stored as absolute paths; a
secret from stdin or a pipe is stored in the contexts file itself.`,
		Example: `  broker contexts set prod -b skein.example.com --ca-file ca.crt --user alice --password-file alice.txt
  broker contexts set prod --token-file - < token.txt`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return conn.updateContexts(func(file *contextsFile) (err error) {
				n := conn.flags.over(file.Contexts[args[0]])
				if args[0] == "" || n.Broker == "" || strings.Contains(n.Broker, "@") {
					return Usagef(c, "a context needs a name and a --broker address without credentials")
				}
				if err := conn.inlineSecrets(&n); err != nil {
					return Usage(c, err)
				}
				for _, path := range []*string{&n.CAFile, &n.CertFile, &n.KeyFile, &n.PasswordFile, &n.TokenFile} {
					if *path == "" {
						continue
					}
					if *path, err = filepath.Abs(*path); err != nil {
						return err
					}
				}
				if conn.Brokers, conn.Credentials, err = n.load(); err != nil {
					return Usage(c, err)
				}
				file.Contexts[args[0]] = n
				_, err = conn.Client(c) // validates the addresses
				return err
			})
		},
	}
}

func (conn *Connection) contextsUseCommand() *cobra.Command {
	return &cobra.Command{
		Use: "use NAME", Short: "Make a context the current one",
		Example: `  broker contexts use prod`,
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if conn.env.Getenv("SKEIN_BROKER")+conn.env.Getenv("SKEIN_CONTEXT") != "" {
				conn.env.Warn("SKEIN_BROKER or SKEIN_CONTEXT is set and overrides the current context")
			}
			return conn.updateContexts(func(file *contextsFile) error {
				file.Current = args[0]
				return file.require(args[0])
			})
		},
	}
}

func (conn *Connection) contextsDeleteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a context",
		Example: `  broker contexts delete prod`,
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return conn.updateContexts(func(file *contextsFile) error {
				if err := file.require(args[0]); err != nil {
					return err
				}
				if delete(file.Contexts, args[0]); file.Current == args[0] {
					file.Current = ""
				}
				return nil
			})
		},
	}
}
