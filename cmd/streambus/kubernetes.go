package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/kube"
	"github.com/streambus/streambus/internal/config"
)

// newKubernetes returns the commands that the Helm chart runs in its hooks and init containers. compat-tests/helm tests them.
func newKubernetes(a *app) *cobra.Command {
	c := &cobra.Command{Use: "kubernetes", Short: "Commands for the Helm chart's hooks", Hidden: true,
		Example: "  streambus kubernetes node-label worker-1 topology.kubernetes.io/zone"}
	dir := c.PersistentFlags().String("service-account-dir", kube.ServiceAccountDir, "directory with the pod's token, ca.crt and namespace")
	add := func(sub *cobra.Command, run func(context.Context, *kube.Client, []string) error) *cobra.Command {
		sub.ValidArgsFunction = cobra.NoFileCompletions
		sub.RunE = func(_ *cobra.Command, args []string) error {
			client, err := kube.InCluster(*dir, os.Getenv)
			if err != nil {
				return err
			}
			ctx, stop := a.job.start()
			defer stop()
			return run(ctx, client, args)
		}
		c.AddCommand(sub)
		return sub
	}
	add(&cobra.Command{Use: "node-label NODE LABEL", Short: "Print a label of a Kubernetes node", Args: takes(2, 2), Example: c.Example},
		func(ctx context.Context, client *kube.Client, args []string) error {
			value, err := client.NodeLabel(ctx, args[0], args[1])
			if err == nil {
				_, err = fmt.Fprintln(a.out, value)
			}
			return err
		})
	add(&cobra.Command{Use: "ensure-secret NAME", Short: "Create the cluster secret unless it exists", Args: takes(1, 1),
		Example: "  streambus kubernetes ensure-secret streambus-cluster"},
		func(ctx context.Context, client *kube.Client, args []string) error {
			return client.EnsureSecret(ctx, args[0])
		})
	var mounts configMounts
	var src sourceFlags
	var checkConfigCommand *cobra.Command
	checkConfigCommand = add(&cobra.Command{Use: "check-config STATEFULSET", Short: "Fail if a node could not start with this configuration", Args: takes(1, 1),
		Example: "  streambus kubernetes check-config streambus --config /etc/streambus/server.properties"},
		func(ctx context.Context, client *kube.Client, args []string) error {
			deployed, err := client.StatefulSet(ctx, args[0])
			if err != nil {
				return err
			}
			return checkConfig(func() (*config.Config, []config.Warning, error) { return src.load(checkConfigCommand) }, mounts, deployed != nil, a.say)
		})
	src.add(checkConfigCommand)
	checkConfigCommand.Flags().StringArrayVar(&mounts.required, "required-mount", nil, "mount path of a Secret or ConfigMap that must exist before an upgrade; repeatable")
	checkConfigCommand.Flags().StringArrayVar(&mounts.optional, "optional-mount", nil, "mount path that may be empty in the hook; repeatable")

	var skip []string
	upgrade := add(&cobra.Command{Use: "check-upgrade", Short: "Fail if the StatefulSets in RELEASE_STATEFULSETS cannot be rolled out safely", Args: takes(0, 0),
		Example: "  streambus kubernetes check-upgrade --skip health"},
		func(ctx context.Context, client *kube.Client, _ []string) error {
			return checkUpgrade(ctx, client, a.target(), skip, a.say)
		})
	choices(upgrade, &skip, "skip", "checks to skip", []string{compatibilityCheck, healthCheck})
	a.cluster(upgrade)
	group(c)
	return c
}

// checkScale connects to the cluster only to scale down, so that an upgrade can still repair a cluster that is unavailable.
func checkScale(ctx context.Context, target operations.Target, deployed, wanted kube.Size) error {
	if wanted.Voters != deployed.Voters {
		return fmt.Errorf("replicas is the number of quorum voters and cannot change from %d to %d: scale with brokers.replicas", deployed.Voters, wanted.Voters)
	}
	if wanted.Nodes >= deployed.Nodes {
		return nil
	}
	cluster, err := operations.DescribeCluster(operations.Fresh(ctx), target, operations.DescribeClusterOptions{})
	if err != nil {
		return fmt.Errorf("cannot verify that the nodes to remove are drained: %w; keep brokers.replicas until the cluster responds", err)
	}
	var errs []error
	for _, n := range cluster.Nodes {
		if int(n.ID) < wanted.Nodes || int(n.ID) >= deployed.Nodes {
			continue
		}
		if n.Replicas == 0 && n.State == "up" {
			if n.Replicas, err = storedReplicas(ctx, target, n.ID); err != nil {
				return fmt.Errorf("cannot verify that node %d is drained: %w", n.ID, err)
			}
		}
		if n.Replicas > 0 {
			errs = append(errs, fmt.Errorf("node %d still hosts %d replicas: run `streambus cluster drain %d` as a super user before scaling down", n.ID, n.Replicas, n.ID))
		}
	}
	return errors.Join(errs...)
}

// storedReplicas counts the replicas in a broker's log directories. Unlike Metadata, this includes topics that ACLs hide from the caller.
func storedReplicas(ctx context.Context, target operations.Target, broker int32) (int, error) {
	client, err := target.Connect(ctx)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	dirs, err := kadm.NewClient(client).DescribeBrokerLogDirs(ctx, broker, nil)
	return len(dirs.SortedPartitions()), err
}
