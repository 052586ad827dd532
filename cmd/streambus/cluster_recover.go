package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/quorum"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/node"
)

// errDryRun ends a recovery after its plan is known.
var errDryRun = errors.New("dry run")

func newClusterRecover(a *app) *cobra.Command {
	var src sourceFlags
	var keep []int32
	var dryRun, yes bool
	c := &cobra.Command{
		Use:   "recover",
		Short: "Rebuild the metadata quorum from one surviving node (offline)",
		Long: `Makes this node the only voter of its cluster, after the majority of the voters is permanently lost. Stop all nodes, then run it on
one survivor with the same flags or server.properties as for "streambus serve". It shows what may be lost and asks for confirmation.

The other voters are fenced: if they come back with their old data, they stop. Partitions without a surviving in-sync replica continue
from an out-of-sync one. Afterwards start this node, and join the replacements with empty data directories.`,
		Example: `  streambus cluster recover --config server.properties --dry-run
  streambus cluster recover --config server.properties
  streambus cluster recover --node-id 3 --data-dir /var/lib/streambus/data --keep 5 --yes`,
		Args:              takes(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	src.add(c)
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only show the plan and what may be lost")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	c.Flags().Int32SliceVar(&keep, "keep", nil, "other surviving voters, comma-separated: they keep their replicas and become observers")
	return a.show(c, func(ctx context.Context, _ []string) (cli.Printable, error) {
		cfg, _, err := src.load(c)
		if err != nil {
			return nil, err
		}
		var report *recoveryReport
		err = node.RecoverQuorum(node.Options{Config: cfg, Env: env.System(), Logger: newLogger(a.err, cfg)}, keep, func(plan quorum.Recovery) error {
			report = newRecoveryReport(int32(cfg.Int("node.id")), plan)
			switch {
			case dryRun:
				return errDryRun
			case yes:
				return nil
			}
			if err := report.writePlan(a.err); err != nil {
				return err
			}
			report.planShown = true
			return confirm(ctx, a.stdio, "Recover the quorum? This cannot be undone.")
		})
		if err != nil && !errors.Is(err, errDryRun) {
			return nil, fmt.Errorf("recover the quorum: %w", err)
		}
		report.DryRun = dryRun
		return report, nil
	})
}

type recoveryReport struct {
	Cluster       string            `json:"cluster"`
	Node          int32             `json:"node"`
	DryRun        bool              `json:"dryRun"`
	MetadataIndex uint64            `json:"metadataIndex"`
	WasFenced     bool              `json:"wasFenced"`
	Diverged      bool              `json:"diverged,omitempty"`
	Fenced        []int32           `json:"fencedVoters"`
	Observers     []int32           `json:"observers"`
	Topics        int               `json:"topics"`
	Partitions    int               `json:"partitions"`
	AtRisk        []partitionAtRisk `json:"partitionsAtRisk"`
	planShown     bool
}

type partitionAtRisk struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Leader    int32  `json:"leader"` // -1: no replica survives
}

func newRecoveryReport(nodeID int32, plan quorum.Recovery) *recoveryReport {
	r := &recoveryReport{
		Cluster: plan.ClusterID, Node: nodeID, MetadataIndex: plan.Index, WasFenced: plan.WasFenced, Diverged: plan.Diverged,
		Fenced: append([]int32{}, plan.Fenced...), Observers: append([]int32{}, plan.Observers...),
		Topics: plan.Image.NumTopics(), Partitions: plan.Image.NumPartitions(), AtRisk: []partitionAtRisk{},
	}
	for _, l := range plan.Losses {
		r.AtRisk = append(r.AtRisk, partitionAtRisk{l.Topic, int32(l.Partition), l.Leader})
	}
	return r
}

func (r *recoveryReport) writePlan(w io.Writer) error {
	fmt.Fprintf(w, "Cluster %s: %d topics and %d partitions at metadata index %d.\n", r.Cluster, r.Topics, r.Partitions, r.MetadataIndex)
	fmt.Fprintf(w, "Node %d becomes the only voter. Fenced voters: %v. Observers: %v.\n", r.Node, r.Fenced, r.Observers)
	if r.WasFenced {
		fmt.Fprintln(w, "WARNING: an earlier recovery has fenced this node. Continue only if that recovered cluster is lost too, or stays stopped.")
	}
	if r.Diverged {
		fmt.Fprintln(w, "WARNING: this node's metadata differs from the last controller's, and lacks all changes after that index. Compare the plans of other survivors.")
	}
	fmt.Fprintln(w, "Changes that this node has not received are lost: topics, configs, ACLs and users, and the records and committed offsets")
	fmt.Fprintln(w, "that only the fenced voters have. If it was down or cut off before they failed, that can affect any partition.")
	fmt.Fprintln(w, "The plan assumes that all brokers other than the fenced voters still have their data.")
	if len(r.AtRisk) == 0 {
		_, err := fmt.Fprintln(w, "According to its metadata, every partition has a surviving in-sync replica.")
		return err
	}
	t := cli.NewTableWriter(w, "TOPIC", "PARTITION", "LOSS")
	for _, p := range r.AtRisk {
		loss := fmt.Sprintf("the newest records: continues from the out-of-sync replica on node %d", p.Leader)
		if p.Leader == controller.NoLeader {
			loss = "all records: no replica survives, stays offline"
		}
		t.Row(p.Topic, p.Partition, loss)
	}
	return t.Flush()
}

// WriteTable prints the plan and the next step.
func (r *recoveryReport) WriteTable(w io.Writer) error {
	if !r.planShown {
		if err := r.writePlan(w); err != nil {
			return err
		}
	}
	outcome := "The quorum is recovered. Start this node, then join the replacements with empty data directories."
	if r.DryRun {
		outcome = "Dry run: nothing was changed."
	}
	_, err := fmt.Fprintln(w, outcome)
	return err
}
