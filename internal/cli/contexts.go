package cli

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
	Current  string                `json:"current,omitempty"`
	Contexts map[string]connection `json:"contexts"`
}

func (f contextsFile) require(name string) error {
	if _, ok := f.Contexts[name]; !ok {
		return fmt.Errorf("unknown context %q; see 'broker contexts list'", name)
	}
	return nil
}

// contextsPath returns "" if the environment names no configuration directory.
func (a *app) contextsPath() string {
	dir := cmp.Or(a.Getenv("XDG_CONFIG_HOME"), a.Getenv("APPDATA"))
	if home := a.Getenv("HOME"); dir == "" && home != "" {
		dir = filepath.Join(home, ".config")
	}
	if path := a.Getenv("SKEIN_CONTEXTS_FILE"); path != "" || dir == "" {
		return path
	}
	return filepath.Join(dir, "skein", "contexts.json")
}

func (a *app) readContexts() (file contextsFile, _ error) {
	path := a.contextsPath()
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
func (a *app) updateContexts(change func(*contextsFile) error) error {
	path := a.contextsPath()
	if path == "" {
		return errors.New("no location for the contexts file: set HOME or SKEIN_CONTEXTS_FILE")
	}
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("the contexts file %s is not a regular file", path)
	}
	file, err := a.readContexts()
	if err != nil {
		return err
	}
	if file.Contexts == nil {
		file.Contexts = map[string]connection{}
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

func (a *app) contextsCommand() *cobra.Command {
	return Group("contexts", "Manage named connection settings",
		`A context stores a cluster's address and your credentials. Commands use the current
context unless --broker or SKEIN_BROKER is set; --context selects another one.`,
		a.contextsListCommand(), a.contextsSetCommand(), a.contextsUseCommand(), a.contextsDeleteCommand())
}

func (a *app) contextsListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List contexts, without their secrets",
		Example: `  broker contexts list`,
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			file, err := a.readContexts()
			if err != nil {
				return err
			}
			t := newTable("CURRENT", "NAME", "BROKER", "LOGIN")
			for _, name := range slices.Sorted(maps.Keys(file.Contexts)) {
				n, current, login := file.Contexts[name], "", "none"
				if name == cmp.Or(a.Getenv("SKEIN_CONTEXT"), file.Current) {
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
				t.row(current, name, n.Broker, login)
			}
			return t.write(a.Out)
		},
	}
}

func (a *app) contextsSetCommand() *cobra.Command {
	return &cobra.Command{
		Use: "set NAME", Short: "Create or update a context from the connection flags",
		Long: `Store the connection flags under a name. Files are stored as absolute paths; a
secret from stdin or a pipe is stored in the contexts file itself.`,
		Example: `  broker contexts set prod -b skein.example.com --ca-file ca.crt --user alice --password-file alice.txt
  broker contexts set prod --token-file - < token.txt`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return a.updateContexts(func(file *contextsFile) (err error) {
				n := a.connectionFlags.over(file.Contexts[args[0]])
				if args[0] == "" || n.Broker == "" || strings.Contains(n.Broker, "@") {
					return usagef(c, "a context needs a name and a --broker address without credentials")
				}
				if err := a.inlineSecrets(&n); err != nil {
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
				if a.broker, a.credentials, err = n.load(); err != nil {
					return Usage(c, err)
				}
				file.Contexts[args[0]] = n
				_, err = a.client(c) // validates the addresses
				return err
			})
		},
	}
}

func (a *app) contextsUseCommand() *cobra.Command {
	return &cobra.Command{
		Use: "use NAME", Short: "Make a context the current one",
		Example: `  broker contexts use prod`,
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if a.Getenv("SKEIN_BROKER")+a.Getenv("SKEIN_CONTEXT") != "" {
				a.warn("SKEIN_BROKER or SKEIN_CONTEXT is set and overrides the current context")
			}
			return a.updateContexts(func(file *contextsFile) error {
				file.Current = args[0]
				return file.require(args[0])
			})
		},
	}
}

func (a *app) contextsDeleteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"}, Short: "Delete a context",
		Example: `  broker contexts delete prod`,
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.updateContexts(func(file *contextsFile) error {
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
