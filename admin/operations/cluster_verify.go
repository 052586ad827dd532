package operations

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/consistency"
)

// VerifyReplicasOptions are the options of VerifyReplicas.
type VerifyReplicasOptions struct {
	Topic string // empty selects all topics
	// Repair replicates a replica again if a majority contradicts it.
	Repair bool
	// DiscardExtra allows Repair to delete records at offsets where the majority has none.
	DiscardExtra bool
}

// ReplicaReport is the result of VerifyReplicas.
type ReplicaReport struct {
	Partitions []consistency.Result `json:"partitions"`
	// Problems list anything else that was not checked.
	Problems []string `json:"problems,omitempty"`
}

// VerifyReplicas compares the committed records of each partition's replicas. It returns the report together with an error if replicas
// differ, or if the check was incomplete.
func VerifyReplicas(ctx context.Context, t Target, o VerifyReplicasOptions) (*ReplicaReport, error) {
	if o.DiscardExtra && (!o.Repair || o.Topic == "") {
		return nil, &UsageError{errors.New("--discard-extra requires --repair and a topic")}
	}
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	req := consistency.Request{Op: consistency.OpPlan, Topic: o.Topic, ID: rand.Text(), Repair: o.Repair, DiscardExtra: o.DiscardExtra}
	var plan consistency.Plan
	if err := requestVerify(ctx, t, client, req, &plan); err != nil {
		return nil, fmt.Errorf("verify replicas: %w", err)
	}
	report := &ReplicaReport{Partitions: []consistency.Result{}}
	if plan.Hidden {
		report.Problems = append(report.Problems, "some topics were not checked, because DESCRIBE permission on them is required")
	}
	byLeader := map[int32][]int{}
	for _, topic := range plan.Topics {
		for partition, leader := range topic.Leaders {
			byLeader[leader] = append(byLeader[leader], len(report.Partitions))
			report.Partitions = append(report.Partitions, consistency.Result{Topic: topic.Name, Partition: int32(partition)})
		}
	}
	var leaders sync.WaitGroup
	for leader, indexes := range byLeader {
		leaders.Go(func() {
			var failed error
			for _, i := range indexes {
				failed = verifyPartition(ctx, t, client, leader, req, &report.Partitions[i], failed)
			}
		})
	}
	leaders.Wait()
	return report, report.err()
}

// verifyPartition polls a leader until it has the result. It returns the error if the leader is unusable. Passing that as failed skips
// the request, so that an unreachable broker costs only one timeout.
func verifyPartition(ctx context.Context, t Target, client *kgo.Client, leader int32, req consistency.Request, result *consistency.Result, failed error) error {
	req.Op = consistency.OpCheck
	req.Topic = result.Topic
	req.Partition = result.Partition
	err := failed
	if leader < 0 {
		err = errors.New("the partition has no leader")
	}
	for result.Status = consistency.Running; err == nil && result.Status == consistency.Running; {
		if err = requestVerify(ctx, t, client.Broker(int(leader)), req, result); err != nil {
			err = fmt.Errorf("broker %d: %w", leader, err)
		}
	}
	if err != nil {
		result.Status = consistency.Incomplete
		result.Problems = []string{err.Error()}
	}
	if code, _ := BrokerError(err); code != nil {
		return nil
	}
	return err
}

func requestVerify(ctx context.Context, t Target, to kmsg.Requestor, req consistency.Request, result any) error {
	const maxPollWait = time.Second
	ctx, cancel := context.WithTimeout(ctx, t.timeout()+maxPollWait)
	defer cancel()
	err := extension.Verify.Do(ctx, to, req, result)
	if code, _ := BrokerError(err); code == kerr.ClusterAuthorizationFailed {
		return &brokerError{code, "DESCRIBE permission on the cluster is required, or ALTER for a repair"}
	}
	return err
}

func (r *ReplicaReport) Count(statuses ...consistency.Status) (n int) {
	for i := range r.Partitions {
		if slices.Contains(statuses, r.Partitions[i].Status) {
			n++
		}
	}
	return n
}

func (r *ReplicaReport) err() error {
	switch different := r.Count(consistency.Different); {
	case different > 0:
		return fmt.Errorf("replicas differ in %d of %d partitions", different, len(r.Partitions))
	case len(r.Problems) > 0 || r.Count(consistency.Consistent, consistency.Repaired, consistency.SingleReplica) < len(r.Partitions):
		return errors.New("the check is incomplete")
	case r.Count(consistency.Consistent, consistency.Repaired) == 0:
		return errors.New("nothing was compared: no selected partition has more than one replica")
	}
	return nil
}
