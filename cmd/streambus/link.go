package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/cli"
	"github.com/streambus/streambus/internal/clientconfig"
)

func newLink(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "link",
		Short: "Copy a running cluster into this one, and move the clients",
		Long: `A link copies the topics of Apache Kafka or StreamBus byte for byte, at the same offsets, with their configs, the offsets of groups, ACLs and
quotas. The copies are mirrors: they are read-only until a switch or a promotion. -b names the destination cluster.`,
		Example: `  streambus link create old --from kafka-1:9092
  streambus link describe old
  streambus link switch old`,
	}
	c.AddCommand(newLinkCreate(a), newLinkDescribe(a), newLinkSwitch(a), newLinkPromote(a), newLinkDelete(a), newLinkUsers(a))
	group(c)
	return c
}

// askLink completes a command that sends r, with its argument as the link's name. complete may be nil.
func (a *app) askLink(c *cobra.Command, r *cli.LinkRequest, complete func() error) *cobra.Command {
	if c.ValidArgsFunction == nil {
		c.ValidArgsFunction = cobra.NoFileCompletions
	}
	return a.answer(c, func(ctx context.Context, args []string) (cli.Printable, error) {
		r.Op, r.Name = c.Name(), strings.Join(args, "")
		if complete != nil {
			if err := complete(); err != nil {
				return nil, err
			}
		}
		answer, err := cli.AskLink(ctx, a.target(), *r)
		if err != nil {
			return nil, err
		}
		return answer, nil
	})
}

// changeLink is askLink for a command that changes something.
func (a *app) changeLink(c *cobra.Command, r *cli.LinkRequest, complete func() error) *cobra.Command {
	c.Args = takes(1, 1)
	c.Flags().BoolVar(&r.DryRun, "dry-run", false, "validate the request without changing anything")
	return a.askLink(c, r, complete)
}

// linkAccess adds the flags --NAME and --NAME-profile. The result reads them, and returns nil if neither is given.
func (a *app) linkAccess(c *cobra.Command, name, what string) func() (*cli.LinkAccess, error) {
	addresses := c.Flags().StringSlice(name, nil, "addresses "+what+", host:port")
	profile := c.Flags().String(name+"-profile", "", "profile with the addresses, TLS and SASL settings "+what)
	_ = c.RegisterFlagCompletionFunc(name+"-profile", a.profileNames)
	return func() (*cli.LinkAccess, error) {
		var t cli.Target
		if *profile != "" {
			profiles, err := a.loadProfiles()
			if err != nil {
				return nil, err
			}
			p, err := profiles.Get(*profile)
			if err != nil {
				return nil, err
			}
			t = p.Target()
		}
		if len(*addresses) > 0 {
			t.Bootstrap = *addresses
		} else if *profile == "" {
			return nil, nil
		}
		access, err := t.LinkAccess()
		var mismatch *clientconfig.ProtocolError
		if errors.As(err, &mismatch) { // --tls and --sasl-* would apply to -b
			err = usage(c, fmt.Errorf("--%s: %w: name a profile with matching TLS and SASL settings in --%[1]s-profile, or remove the prefix", name, mismatch))
		}
		return access, err
	}
}

func newLinkCreate(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Start replicating another cluster",
		Long: `By default, this cluster becomes a standby, which redirects clients to the source. With a filter, --rename or --readable,
it serves the mirrors read-only instead.

--back pairs two StreamBus clusters, so that "link switch" can move running clients in either direction.
The brokers store the link's credentials and never return them.`,
		Example: `  streambus link create old --from kafka-1:9092
  streambus link create eu --from-profile eu --topics 'orders.*' --rename eu. --bandwidth 50000000
  streambus link create regions --from east-1:9092 --back west-1:9092 -b west-1:9092`,
	}
	r := &cli.LinkRequest{}
	source, back := a.linkAccess(c, "from", "of the source"), a.linkAccess(c, "back", "by which the source reaches this cluster")
	f, s := c.Flags(), &r.Settings
	f.StringVar(&s.Topics, "topics", "", "only topics whose whole names match this regular expression")
	f.StringVar(&s.ExcludeTopics, "exclude-topics", "", "exclude topics whose whole names match this regular expression")
	f.StringVar(&s.Groups, "groups", "", "only groups whose whole names match this regular expression")
	f.StringVar(&s.ExcludeGroups, "exclude-groups", "", "exclude groups whose whole names match this regular expression")
	f.StringVar(&s.Rename, "rename", "", "prefix for the names of the mirror topics")
	f.StringSliceVar(&s.Skip, "skip", nil, "what not to copy: "+strings.Join(cli.LinkParts, ", "))
	f.Int64Var(&s.Bandwidth, "bandwidth", 0, "bytes per second that each broker may fetch; 0: no limit")
	f.Int16Var(&s.Replicas, "replicas", 0, "replication factor of new mirrors; 0: the source's, capped at the broker count")
	f.BoolVar(&s.Readable, "readable", false, "serve consumers here instead of redirecting clients to the source")
	f.BoolVar(&r.Force, "replace", false, "replace the settings and credentials of an existing link, keeping its mirrors")
	return a.changeLink(c, r, func() (err error) {
		if r.Source, err = source(); err != nil {
			return err
		}
		if r.Source == nil {
			return usage(c, errors.New("name the source with --from or --from-profile"))
		}
		r.Back, err = back()
		return err
	})
}

func newLinkDescribe(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "describe [NAME]",
		Short: "Show the lag and errors of links",
		Example: `  streambus link describe
  streambus link describe old --partitions -o json`,
		Args: takes(0, 1),
	}
	r := &cli.LinkRequest{}
	c.Flags().BoolVar(&r.Partitions, "partitions", false, "show all partitions, not only stalled ones")
	return a.askLink(c, r, nil)
}

func newLinkSwitch(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "switch NAME",
		Short: "Move the writes to this cluster without losing a record",
		Long: `Makes this cluster the active one. A paired source (link create --back) pauses client requests until all records are copied,
then becomes the standby. To switch back, run the same command on the other cluster.
With an unpaired source, such as Apache Kafka, stop its producers, consumers and schema registry first.`,
		Example: `  streambus link switch regions -b west-1:9092`,
	}
	r := &cli.LinkRequest{}
	c.Flags().Int64Var(&r.MaxLag, "max-lag", 100_000, "reject the switch if the lag exceeds this many records")
	c.Flags().BoolVar(&r.Force, "force", false, "switch a one-way link even if a schema registry can still write at the source")
	hold := c.Flags().Duration("hold", 5*time.Second, "give up if the last records are not copied in this time; at most 20s")
	return a.changeLink(c, r, func() error {
		r.HoldMillis = hold.Milliseconds()
		return nil
	})
}

func newLinkPromote(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "promote NAME",
		Short: "Fail over to this cluster after losing the source",
		Long: `Makes the mirror topics writable with the records copied so far, and aborts open transactions. If a paired source recovers,
it becomes the standby and moves its unreplicated records to TOPIC.lost.

Exactly-once processing ends at a promotion: offsets are copied separately from records, so groups may process records twice.
The command lists how far each group's offsets trail; --dry-run shows that beforehand.`,
		Example: `  streambus link promote regions --dry-run
  streambus link promote regions`,
	}
	r := &cli.LinkRequest{}
	c.Flags().BoolVar(&r.Force, "force", false, "promote even if the source is reachable")
	return a.changeLink(c, r, nil)
}

func newLinkDelete(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a link and its credentials",
		Long: `After a switch or a promotion, the topics are kept. Deleting a link that is still mirroring requires --delete-mirrors.
The other cluster is not changed.`,
		Example: `  streambus link delete old`,
	}
	r := &cli.LinkRequest{}
	c.Flags().BoolVar(&r.Force, "delete-mirrors", false, "delete the mirrors too, with their records")
	return a.changeLink(c, r, nil)
}
