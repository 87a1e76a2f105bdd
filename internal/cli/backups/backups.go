// Package backups implements "broker backups" and "broker restore". Both read the object store
// directly, so the cluster needs no access to it.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
)

type commands struct {
	*command.Env
	conn *command.Connection
}

// Commands returns "broker backups" and "broker restore".
func Commands(env *command.Env, conn *command.Connection) []*cobra.Command {
	a := commands{env, conn}
	return []*cobra.Command{a.backupsCommand(), a.restoreCommand()}
}

func (a commands) backupsCommand() *cobra.Command {
	c := command.Group("backups", "Create, list and verify backups",
		`Manage the cuts in an object store. A cut is a cluster at one moment.
"list" and "verify" read the store and need no broker.`,
		a.backupsCreateCommand(), a.backupsListCommand(), a.backupsVerifyCommand(), a.backupsAdoptCommand())
	c.Aliases = []string{"backup"}
	return c
}

func (a commands) backupsListCommand() *cobra.Command {
	var (
		from    storeFlags
		cluster string
		last    uint
		asJSON  bool
	)
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List the cuts, oldest first",
		Example: `  broker backups list --from s3://acme-backups/prod --last 0 --json`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			store, err := a.openStore(c, &from)
			if err != nil {
				return err
			}
			all, err := cut.List(c.Context(), store)
			if err != nil {
				return err
			}
			if own, err := cut.OfCluster(all, cluster); err == nil {
				all = own
			} else if cluster != "" {
				return err
			} else { // the newest cuts of one cluster may hide all those of another
				defer a.Notef("Note: %v", err)
			}
			shown := append([]cut.Info{}, all...)
			if last > 0 && uint(len(all)) > last {
				shown = all[uint(len(all))-last:]
				defer a.Notef("Showing %d of %d cuts; the oldest is from %s. Use --last 0 for all.", last, len(all), cut.FormatTime(all[0].Time))
			}
			if len(all) == 0 {
				defer a.Notef("The store has no cuts at this URL. Its prefix must be that of the brokers' archive-url.")
			}
			t := command.NewTable("TIME", ">AGE", "STATE", "CLUSTER")
			for _, info := range shown {
				state := "inconsistent"
				if info.Consistent {
					state = "consistent"
				}
				t.Row(cut.FormatTime(info.Time), a.Ago(info.Time), state, command.PrintableID(info.Cluster))
			}
			return a.PrintResult(asJSON, shown, t.String())
		},
	}
	from.register(c.Flags())
	c.Flags().StringVar(&cluster, "cluster", "", "show only the cuts of the cluster with this `ID`")
	c.Flags().UintVar(&last, "last", 20, "show only the newest `N` cuts; 0 shows all")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

func (a commands) backupsVerifyCommand() *cobra.Command {
	var (
		from    storeFlags
		at      string
		cluster string
		topics  []string
		asJSON  bool
	)
	c := &cobra.Command{
		Use: "verify", Short: "Check that a cut can be restored",
		Long: `Download everything that a restore would, and check its checksums. By default,
this checks the newest consistent cut. Exits with 1 if anything is missing,
damaged or cannot be read.`,
		Example: `  broker backups verify --from s3://acme-backups/prod --at 1h --topic orders`,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			var before time.Time
			if at != "" {
				if before, err = a.ParseTime("at", at); err != nil {
					return command.Usagef(c, "%w", err)
				}
			}
			store, err := a.openStore(c, &from)
			if err != nil {
				return err
			}
			v, err := a.verifyCut(c.Context(), store, cluster, before, command.Distinct(topics))
			if err != nil {
				return err
			}
			err = a.PrintResult(asJSON, v, v.text())
			if err == nil && len(v.Problems) > 0 {
				err = fmt.Errorf("%d of %s cannot be restored", v.damaged, units.Count(v.Partitions, "partition"))
			}
			return err
		},
	}
	from.register(c.Flags())
	c.Flags().StringVar(&at, "at", "", "check the newest consistent cut up to this `TIME`, or this long ago")
	c.Flags().StringVar(&cluster, "cluster", "", "`ID` of the cluster that took the backup, if the store has several")
	c.Flags().StringArrayVar(&topics, "topic", nil, "check only the records of this `TOPIC`; repeatable")
	c.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return c
}

// verifiedCut is the result of "backups verify". Records and Bytes count what was readable.
type verifiedCut struct {
	cut.Info
	Topics     int      `json:"topics"`
	Partitions int      `json:"partitions"`
	Records    int64    `json:"records"`
	Bytes      int64    `json:"recordBytes"`
	Groups     int      `json:"groups"`
	Users      int      `json:"users"`
	Problems   []string `json:"problems"`

	damaged int // partitions
}

// verifiedAtOnce bounds the partitions that are read at once. Each holds one object in memory.
const verifiedAtOnce = 8

func (a commands) verifyCut(ctx context.Context, store objectstore.Store, cluster string, at time.Time, only []string) (*verifiedCut, error) {
	cuts, err := cut.List(ctx, store)
	if err != nil {
		return nil, err
	}
	// After a loss, the newest cut of all may be that of the empty replacement.
	if cuts, err = cut.OfCluster(cuts, cluster); err != nil {
		return nil, err
	}
	info, err := cut.Select(cuts, at)
	if err != nil {
		return nil, err
	}
	c, err := cut.Load(ctx, store, info.Key)
	if err != nil {
		return nil, err
	}
	for _, name := range only {
		if !slices.ContainsFunc(c.Document.Topics, func(t manifest.Topic) bool { return t.Name == name }) {
			return nil, fmt.Errorf("the cut from %s has no topic %q", cut.FormatTime(c.Time), name)
		}
	}
	v := &verifiedCut{Info: info, Groups: len(c.Document.Groups), Users: len(c.Document.Accounts.Users), Problems: []string{}}
	var mu sync.Mutex
	var reads errgroup.Group
	reads.SetLimit(verifiedAtOnce)
	for _, t := range c.Document.Topics {
		if len(only) > 0 && !slices.Contains(only, t.Name) {
			continue
		}
		id, idErr := uuid.Parse(t.ID)
		v.Topics, v.Partitions = v.Topics+1, v.Partitions+t.Partitions
		for p := range topology.Partition(t.Partitions) {
			reads.Go(func() error {
				var records, bytes int64
				l := c.Log(topology.LogID{Topic: id, Partition: p})
				var problems []string
				problem := func(err error) { problems = append(problems, fmt.Sprintf("%s/%d: %v", t.Name, p, err)) }
				err := cut.Salvage(ctx, store, l, 0, func(h recordbatch.Header, batch []byte) error {
					n, err := cut.CountFrom(h, batch, l.Start)
					records, bytes = records+n, bytes+int64(len(batch))
					return err
				}, func(h cut.Hole) error { problem(h); return nil })
				if err = errors.Join(idErr, err); err != nil {
					problem(err)
				}
				mu.Lock()
				defer mu.Unlock()
				v.Records, v.Bytes = v.Records+records, v.Bytes+bytes
				if problems != nil {
					v.Problems, v.damaged = append(v.Problems, problems...), v.damaged+1
				}
				if a.Terminal(a.Err) {
					a.Status("Verified " + command.FormatBytes(v.Bytes))
				}
				return ctx.Err()
			})
		}
	}
	err = reads.Wait()
	a.Status("")
	if err == nil && v.damaged > 0 {
		err = cut.CheckExists(ctx, store, info)
	}
	slices.Sort(v.Problems)
	return v, err
}

func (v *verifiedCut) text() string {
	fields := command.Fields(
		[2]string{"Cut", cut.FormatTime(v.Time)},
		[2]string{"Cluster", command.PrintableID(v.Cluster)},
		[2]string{"Topics", fmt.Sprintf("%d (%s)", v.Topics, units.Count(v.Partitions, "partition"))},
		[2]string{"Records", fmt.Sprintf("%d (%s)", v.Records, command.FormatBytes(v.Bytes))},
		[2]string{"Groups", command.Decimal(v.Groups)},
		[2]string{"Users", command.Decimal(v.Users)},
	)
	verdict := cmp.Or(strings.Join(v.Problems, "\n"), "The cut is complete and undamaged.")
	return fmt.Sprintf("%s\n%s\n", fields, verdict)
}
