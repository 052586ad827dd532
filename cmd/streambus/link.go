package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/network/clientconfig"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/security/mskiam"
)

func newLink(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "link",
		Short: "Copy a running cluster into this one, and move the clients",
		Long: `A link copies the topics of Apache Kafka or StreamBus byte for byte, at the same offsets, with their configs, the offsets of groups, ACLs and
quotas. The copies are mirrors: they are read-only until a switch or a promotion. -b names the destination cluster.`,
		Example: `  streambus link create old --from kafka-1:9092 --mode standby
  streambus link describe old
  streambus link switch old`,
	}
	c.AddCommand(newLinkCreate(a), newLinkAlter(a), newLinkDescribe(a), newLinkSwitch(a), newLinkPromote(a), newLinkSave(a), newLinkBack(a))
	c.AddCommand(newLinkRecopy(a), newLinkDelete(a), newLinkUsers(a))
	group(c)
	return c
}

// bypassesCurrentProfile reports whether a link command has -b, and the current profile uses IAM. The first profile becomes the current
// one, even if it describes a link's source. Only StreamBus serves these commands, and it accepts no IAM logins.
func bypassesCurrentProfile(c *cobra.Command, profiles *cli.Profiles) bool {
	isLink := c.HasParent() && c.Parent().Name() == "link"
	return isLink && c.Flags().Changed("bootstrap") && mskiam.Is(profiles.Profiles[profiles.Current].SASL.Mechanism)
}

// askLink completes a command that sends r, with its argument as the link's name. complete may be nil.
func (a *app) askLink(c *cobra.Command, r *operations.LinkRequest, complete func() error) *cobra.Command {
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
		answer, err := operations.AskLink(ctx, a.target(), *r)
		if err != nil {
			return nil, a.listObjections(err)
		}
		return cli.WithTable(answer, cli.WriteLinkResponse), nil
	})
}

// objectionNumber precedes each of several objections in a broker's error.
var objectionNumber = regexp.MustCompile(`; \(\d+\) `)

// listObjections prints each objection of an error on its own line, and returns the remainder.
func (a *app) listObjections(err error) error {
	parts := objectionNumber.Split(err.Error(), -1)
	if len(parts) == 1 {
		return err
	}
	for _, objection := range parts[1:] {
		a.say(objection)
	}
	return errors.New(parts[0])
}

// changeLink is askLink for a command that changes something.
func (a *app) changeLink(c *cobra.Command, r *operations.LinkRequest, complete func() error) *cobra.Command {
	c.Args = takes(1, 1)
	c.Flags().BoolVar(&r.DryRun, "dry-run", false, "validate the request without changing anything")
	return a.askLink(c, r, complete)
}

// linkAccess adds the flags --NAME and --NAME-profile. The result reads them, and returns nil if neither is given.
func (a *app) linkAccess(c *cobra.Command, name, what string) func() (*operations.LinkAccess, error) {
	addresses := c.Flags().StringSlice(name, nil, "addresses "+what+", host:port")
	profile := c.Flags().String(name+"-profile", "", "profile with the addresses, TLS and SASL settings "+what)
	_ = c.RegisterFlagCompletionFunc(name+"-profile", a.profileNames)
	return func() (*operations.LinkAccess, error) {
		var t operations.Target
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
		Long: `A new link needs a mode. With --mode readable, this cluster serves the mirrors read-only. With --mode standby, it redirects its clients
to the source until a switch, and with --mode forwarding, it forwards their requests. In both, these clients change the source.
--dry-run lists all objections and differences.

--back pairs two StreamBus clusters, so that "link switch" can move running clients in either direction.
The brokers store the link's credentials and never return them.`,
		Example: `  streambus link create old --from kafka-1:9092 --mode standby --exclude-topics heartbeats
  streambus link create eu --from-profile eu --mode readable --topics 'orders.*' --rename eu. --bandwidth 50000000
  streambus link create regions --from east-1:9092 --back west-1:9092 -b west-1:9092`,
	}
	r := &operations.LinkRequest{}
	source, back := a.linkAccess(c, "from", "of the source"), a.linkAccess(c, "back", "by which the source reaches this cluster")
	f, s := c.Flags(), &r.Settings
	f.AddFlagSet(linkSettingFlags(s))
	f.StringVar(&r.Mode, "mode", "", linkModeUsage)
	f.StringVar(&s.Rename, "rename", "", "prefix for the names of the mirror topics")
	f.BoolVar(&s.Readable, "readable", false, "the same as --mode readable")
	f.BoolVar(&r.Force, "replace", false, "replace all settings and credentials of an existing link, keeping its mode and mirrors; see also link alter")
	return a.changeLink(c, r, func() (err error) {
		r.Source, err = source()
		if err != nil {
			return err
		}
		if r.Source == nil {
			return usage(c, errors.New("name the source with --from or --from-profile"))
		}
		r.Back, err = back()
		if err == nil && r.Mode == "" && !s.Readable && r.Back == nil && !r.Force {
			lines := strings.Split(wire.ErrModeRequired.Error(), "\n")
			for _, mode := range lines[1:] {
				a.say(mode)
			}
			return usage(c, errors.New(lines[0]))
		}
		return err
	})
}

const linkModeUsage = "standby: redirect clients to the source; forwarding: forward their requests, for a live switch; readable: serve consumers here"

// linkSettingFlags returns the flags of the settings that can be altered.
func linkSettingFlags(s *operations.LinkSettings) *pflag.FlagSet {
	f := pflag.NewFlagSet("settings", pflag.ContinueOnError)
	f.StringVar(&s.Topics, "topics", "", "only topics whose whole names match this regular expression")
	f.StringVar(&s.ExcludeTopics, "exclude-topics", "", "exclude topics whose whole names match this regular expression")
	f.StringVar(&s.Groups, "groups", "", "only groups whose whole names match this regular expression")
	f.StringVar(&s.ExcludeGroups, "exclude-groups", "", "exclude groups whose whole names match this regular expression")
	f.StringSliceVar(&s.Skip, "skip", nil, "what not to copy: "+strings.Join(wire.LinkParts, ", "))
	f.Int64Var(&s.Bandwidth, "bandwidth", 0, "bytes per second that each broker may fetch; 0: no limit")
	f.Int16Var(&s.Replicas, "replicas", 0, "replication factor of new mirrors; 0: the source's, capped at the broker count")
	f.BoolVar(&s.ApplyAccess, "apply-access", false, "while copying back, repeat changes of ACLs and quotas, and removals of users, at the source")
	return f
}

func newLinkAlter(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "alter NAME",
		Short: "Change single settings of a link",
		Long:  `Changes only what the flags name. --from or --from-profile replaces the source's addresses, TLS and SASL settings together.`,
		Example: `  streambus link alter old --exclude-topics heartbeats --delete-mirrors
  streambus link alter old --unset bandwidth`,
	}
	r := &operations.LinkRequest{}
	source := a.linkAccess(c, "from", "of the source")
	back := a.linkAccess(c, "back", "by which the source reaches this cluster")
	settings := linkSettingFlags(&r.Settings)
	c.Flags().AddFlagSet(settings)
	c.Flags().StringVar(&r.Mode, "mode", "", linkModeUsage)
	c.Flags().StringSliceVar(&r.Changed, "unset", nil, "settings to reset to their defaults, such as exclude-topics")
	c.Flags().BoolVar(&r.DeleteMirrors, "delete-mirrors", false, "delete the mirrors of excluded topics, with their records")
	return a.changeLink(c, r, func() (err error) {
		for _, name := range r.Changed {
			if settings.Lookup(name) == nil || settings.Changed(name) {
				return usage(c, fmt.Errorf("--unset: %q is not a setting, or is also given a value", name))
			}
		}
		settings.VisitAll(func(f *pflag.Flag) {
			if f.Changed {
				r.Changed = append(r.Changed, f.Name)
			}
		})
		r.Source, err = source()
		if err == nil {
			r.Back, err = back()
		}
		return err
	})
}

func newLinkDescribe(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "describe [NAME]",
		Short: "Show the lag and errors of links, and what remains before a switch",
		Example: `  streambus link describe
  streambus link describe old --partitions -o json`,
		Args: takes(0, 1),
	}
	r := &operations.LinkRequest{}
	c.Flags().BoolVar(&r.Partitions, "partitions", false, "show all partitions, not only stalled ones")
	return a.askLink(c, r, nil)
}

func newLinkSwitch(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "switch NAME",
		Short: "Move the writes to this cluster without losing a record",
		Long: `Makes this cluster the active one. A paired source (link create --back) pauses client requests until all records are copied,
then becomes the standby. To switch back, run the same command on the other cluster.
With a forwarding link, the clients of this cluster keep running.
With an unpaired source, such as Apache Kafka, stop its direct clients and its schema registry first. The switch is rejected
while it finds clients there, or users that differ. Afterwards the link reports late writes to the source: see "link save".`,
		Example: `  streambus link switch regions -b west-1:9092`,
	}
	r := &operations.LinkRequest{}
	c.Flags().Int64Var(&r.MaxLag, "max-lag", 100_000, "reject the switch if the lag exceeds this many records")
	c.Flags().BoolVar(&r.Force, "force", false, "switch although the source has consumers, a schema registry, different users or different offsets")
	idle := c.Flags().Duration("idle", 10*time.Second, "how long an unpaired source must have received no records; at least 1s")
	hold := c.Flags().Duration("hold", 5*time.Second, "give up if the last records are not copied in this time; at most 20s")
	return a.changeLink(c, r, func() error {
		if *idle < time.Second {
			return usage(c, errors.New("--idle must be at least 1s"))
		}
		r.IdleMillis = idle.Milliseconds()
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
	r := &operations.LinkRequest{}
	c.Flags().BoolVar(&r.Force, "force", false, "promote even if the source is reachable")
	return a.changeLink(c, r, nil)
}

func newLinkRecopy(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "recopy TOPIC",
		Short: "Discard a mirror's records, and copy its topic again",
		Long: `Deletes a mirror with the records of all its partitions in this cluster. Its link then copies the source's topic from the start.
The source is not changed.`,
		Example: `  streambus link recopy orders`,
	}
	r := &operations.LinkRequest{}
	c.Flags().BoolVar(&r.Force, "force", false, "delete the mirror although the source no longer has its topic")
	return a.changeLink(c, r, nil)
}

func newLinkSave(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "save NAME",
		Short: "Save the records that the source received after a switch",
		Long: `Copies the committed records that overlooked producers wrote to the source into TOPIC.lost in this cluster, each once.
TOPIC itself is not changed.`,
		Example: `  streambus link save old
  streambus consume orders.lost --offset earliest --until-end`,
	}
	return a.changeLink(c, &operations.LinkRequest{}, nil)
}

func newLinkDelete(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a link and its credentials",
		Long: `After a switch or a promotion, the topics are kept. Deleting a link that is still mirroring requires --delete-mirrors.
Records that the source received after a switch must be saved first, with "link save". The other cluster is not changed,
except that the topic configs which "link back" has replaced there are restored. The deletion ends the way back.`,
		Example: `  streambus link delete old`,
	}
	r := &operations.LinkRequest{}
	c.Flags().BoolVar(&r.Force, "delete-mirrors", false, "delete the mirrors too, with their records")
	c.Flags().BoolVar(&r.IgnoreLateWrites, "force", false, "delete the link although the source has unsaved late writes, or clients are being forwarded")
	return a.changeLink(c, r, nil)
}
