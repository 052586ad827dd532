package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterTopicOptions specifies the changes to a topic.
type AlterTopicOptions struct {
	Name          string
	Partitions    int32    // the new number of partitions; 0: unchanged
	Assignment    string   // "1:2,2:3": brokers of each partition that is added; empty: the cluster chooses them
	Configs       []string // key=value
	DeleteConfigs []string // keys to reset to their default
	DryRun        bool     // the broker checks everything and changes nothing
}

// empty reports whether the options change nothing.
func (o *AlterTopicOptions) empty() bool {
	return o.Partitions == 0 && len(o.Configs) == 0 && len(o.DeleteConfigs) == 0
}

// AlterTopicAndReplicasOptions add a change of the replication factor.
type AlterTopicAndReplicasOptions struct {
	AlterTopicOptions
	// ReplicationFactor is the new number of replicas of each partition; 0: unchanged. Moves specifies how they are copied.
	ReplicationFactor int
	Moves             MoveOptions
}

// AlteredTopic lists the changes that were applied, or validated in a dry run.
type AlteredTopic struct {
	Name       string         `json:"name"`
	DryRun     bool           `json:"dryRun,omitempty"`
	Partitions int32          `json:"partitions,omitempty"` // 0: unchanged
	Before     int            `json:"partitionsBefore"`
	Configs    []ConfigChange `json:"configs,omitempty"`
}

// AlteredTopicAndReplicas adds the change of the replication factor.
type AlteredTopicAndReplicas struct {
	AlteredTopic
	ReplicationFactor       int      `json:"replicationFactor,omitempty"` // 0: unchanged
	ReplicationFactorBefore int      `json:"replicationFactorBefore,omitempty"`
	Moves                   MoveList `json:"moves,omitempty"`

	firstReplicas []int32 // of partition 0, before the change
}

// AlterTopic adds partitions and changes properties. It copies no replicas, so it returns quickly. If only the partitions were added, it
// returns that change together with the error.
func AlterTopic(ctx context.Context, t Target, o AlterTopicOptions) (*AlteredTopic, error) {
	if o.empty() {
		return nil, Usagef("nothing to change: specify --partitions, --config or --delete-config")
	}
	a, err := AlterTopicAndReplicas(ctx, t, AlterTopicAndReplicasOptions{AlterTopicOptions: o})
	if a == nil {
		return nil, err
	}
	return &a.AlteredTopic, err
}

// AlterTopicAndReplicas changes the replication factor (AlterPartitionReassignments, key 45) and waits for the new replicas, then adds partitions
// (CreatePartitions, key 37) and changes properties (IncrementalAlterConfigs, key 44). It validates all three before it changes anything.
// If a step fails after the topic has changed, it returns the changes made so far together with the error.
func AlterTopicAndReplicas(ctx context.Context, t Target, o AlterTopicAndReplicasOptions) (*AlteredTopicAndReplicas, error) {
	changes, err := o.changes()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	short, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	details, err := kadm.NewClient(client).ListTopicsWithInternal(short, o.Name)
	if err == nil {
		err = details[o.Name].Err
	}
	if err != nil {
		return nil, fmt.Errorf("alter topic %s: %w", o.Name, err)
	}
	r := ConfigResource{"topic", o.Name}
	a := &AlteredTopicAndReplicas{}
	a.AlteredTopic = AlteredTopic{Name: o.Name, DryRun: o.DryRun, Partitions: o.Partitions, Before: len(details[o.Name].Partitions), Configs: changes}
	if len(changes) > 0 {
		if err := addPreviousValues(short, t.requestor(client), AlterConfigsOptions{Resource: r, Changes: changes}); err != nil {
			return nil, err
		}
	}
	err = o.validate(short, client, t, changes)
	if err == nil && o.DryRun {
		addConsequences(short, client, r, changes)
	}
	if err == nil && o.ReplicationFactor > 0 {
		a.ReplicationFactor = o.ReplicationFactor
		a.firstReplicas = details[o.Name].Partitions[0].Replicas
		a.ReplicationFactorBefore = len(a.firstReplicas)
		a.Moves, err = planReplicationFactor(short, client, o.Name, o.ReplicationFactor)
	}
	if err != nil {
		return nil, fmt.Errorf("alter topic %s: %w", o.Name, err)
	}
	if o.DryRun {
		return a, nil
	}
	return o.execute(ctx, client, t, a)
}

// execute makes the planned changes. The result has only those that were made; it is nil if a failure left the topic as it was.
func (o *AlterTopicAndReplicasOptions) execute(ctx context.Context, client *kgo.Client, t Target, plan *AlteredTopicAndReplicas) (*AlteredTopicAndReplicas, error) {
	done := &AlteredTopicAndReplicas{AlteredTopic: AlteredTopic{Name: plan.Name, Before: plan.Before}, Moves: plan.Moves}
	failed := func(err error) (*AlteredTopicAndReplicas, error) {
		moved := slices.ContainsFunc(done.Moves, func(m PartitionMove) bool { return m.Result == moveStarted || m.Result == moveDone })
		switch {
		case done.Partitions > 0:
			return done, fmt.Errorf("alter topic %s: it now has %d partitions, but changing its configs failed: %w", o.Name, done.Partitions, err)
		case moved:
			return done, fmt.Errorf("alter topic %s: %w", o.Name, err)
		}
		return nil, fmt.Errorf("alter topic %s: %w", o.Name, err)
	}
	run := reassigner{o: o.Moves, admin: kadm.NewClient(client), client: client, timeout: t.timeout(), list: done.Moves}
	if err := run.run(ctx); err != nil {
		return failed(err)
	}
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	if plan.ReplicationFactor > 0 {
		if err := endGrowth(ctx, client, plan); err != nil {
			return failed(err)
		}
	}
	done.ReplicationFactor = plan.ReplicationFactor
	done.ReplicationFactorBefore = plan.ReplicationFactorBefore
	if o.Partitions > 0 {
		if err := o.addPartitions(ctx, client, t, false); err != nil {
			return failed(err)
		}
		done.Partitions = o.Partitions
	}
	if len(plan.Configs) > 0 {
		if err := alterConfigs(ctx, t.requestor(client), ConfigResource{"topic", o.Name}, plan.Configs, false); err != nil {
			return failed(err)
		}
	}
	return plan, nil
}

func (o *AlterTopicAndReplicasOptions) changes() ([]ConfigChange, error) {
	if o.Partitions < 0 {
		return nil, Usagef("the partition count must be at least 1")
	}
	if o.ReplicationFactor < 0 {
		return nil, Usagef("the replication factor must be at least 1")
	}
	set, err := ParseConfigChanges(ConfigSet, o.Configs)
	if err != nil {
		return nil, err
	}
	unset, err := ParseConfigChanges(ConfigUnset, o.DeleteConfigs)
	if err != nil {
		return nil, err
	}
	for _, s := range set {
		for _, u := range unset {
			if s.Name == u.Name {
				return nil, Usagef("property %q is both set and deleted", s.Name)
			}
		}
	}
	changes := append(set, unset...)
	if o.empty() && o.ReplicationFactor == 0 {
		return nil, Usagef("nothing to change: specify --partitions, --replication-factor, --config or --delete-config")
	}
	return changes, nil
}

// validate has the broker check the new partition count and configs.
func (o *AlterTopicOptions) validate(ctx context.Context, client *kgo.Client, t Target, changes []ConfigChange) error {
	if o.Partitions > 0 {
		if err := o.addPartitions(ctx, client, t, true); err != nil {
			return err
		}
	}
	if len(changes) == 0 {
		return nil
	}
	return alterConfigs(ctx, t.requestor(client), ConfigResource{"topic", o.Name}, changes, true)
}

func (o *AlterTopicOptions) addPartitions(ctx context.Context, client *kgo.Client, t Target, dryRun bool) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis, req.ValidateOnly = int32(t.timeout().Milliseconds()), dryRun
	topic := kmsg.NewCreatePartitionsRequestTopic()
	topic.Topic, topic.Count = o.Name, o.Partitions
	if o.Assignment != "" {
		assignment, err := parseAssignment(o.Assignment)
		if err != nil {
			return err
		}
		for _, a := range assignment {
			topic.Assignment = append(topic.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: a.Replicas})
		}
	}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, t.requestor(client))
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 {
		return errors.New("missing from the broker's response")
	}
	return kafkaError(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}
