package kafkatools

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
)

type replica struct {
	topicPartition
	broker int32
}

func (r replica) String() string { return fmt.Sprintf("%v-%d", r.topicPartition, r.broker) }

// replicaDirs has a log directory for each replica.
type replicaDirs map[replica]string

func (d replicaDirs) sorted() []replica {
	return slices.SortedFunc(maps.Keys(d), func(a, b replica) int { return cmp.Or(cmp.Compare(a.broker, b.broker), a.compare(b.topicPartition)) })
}

func (d replicaDirs) brokers() []int32 {
	brokers := map[int32]bool{}
	for r := range d {
		brokers[r.broker] = true
	}
	return sortedKeys(brokers)
}

// locateReplicas returns the directories of the current and the future replicas on those of the brokers that are live.
func locateReplicas(a *admin, brokers, live []int32) (current, future replicaDirs, err error) {
	current = replicaDirs{}
	future = replicaDirs{}
	for _, id := range brokers {
		if !slices.Contains(live, id) {
			continue
		}
		dirs, err := describeLogDirs(a, id)
		if err != nil {
			return nil, nil, err
		}
		for _, dir := range dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					found := current
					if p.IsFuture {
						found = future
					}
					found[replica{topicPartition{t.Topic, p.Partition}, id}] = dir.Dir
				}
			}
		}
	}
	return current, future, nil
}

// withLogDirs returns the plan that restores an assignment.
func withLogDirs(a *admin, replicas assignment, live []int32) (plan, error) {
	dirs, _, err := locateReplicas(a, replicas.brokers(), live)
	return plan{replicas, dirs}, err
}

// moveReplicas starts moves between log directories. A broker rejects a move until the reassignment has created its replica.
func (r *reassigner) moveReplicas(dirs replicaDirs) error {
	pending := maps.Clone(dirs)
	for deadline := time.Now().Add(r.moveTimeout); ; {
		for _, broker := range pending.brokers() {
			if err := r.moveOnBroker(broker, pending); err != nil {
				return err
			}
		}
		if len(pending) == 0 {
			return nil
		}
		if time.Now().After(deadline) || !env.Sleep(r.ctx, env.System().Clock, 100*time.Millisecond) {
			return terse("Timed out before log directory move%s could be started for: %s", plural(len(pending)), join(pending.sorted(), ","))
		}
	}
}

// moveOnBroker removes the moves that have started from pending.
func (r *reassigner) moveOnBroker(broker int32, pending replicaDirs) error {
	req := kadm.AlterReplicaLogDirsReq{}
	for moved, dir := range pending {
		if moved.broker == broker {
			set := req[dir]
			set.Add(moved.topic, moved.partition)
			req[dir] = set
		}
	}
	results, err := kadm.NewClient(r.client).AlterBrokerReplicaLogDirs(r.ctx, broker, req)
	if err != nil {
		return err
	}
	for _, result := range results.Sorted() {
		moved := replica{topicPartition{result.Topic, result.Partition}, broker}
		if result.Err == nil {
			fmt.Fprintf(r.Out, "Successfully started moving log directory to %s for replica %v with broker %d \n", operations.EscapeControl(pending[moved]), moved.topicPartition, broker)
			delete(pending, moved)
		} else if !is(result.Err, kerr.ReplicaNotAvailable) {
			return commandFailed("Failed to alter dir for %v: %s", moved, asJava(result.Err).message)
		}
	}
	return nil
}

// verifyMoves prints the state of the plan's log directory moves, and reports whether any is unfinished.
func (r *reassigner) verifyMoves() (moving bool, err error) {
	current, future, err := locateReplicas(r.admin, r.plan.dirs.brokers(), r.live)
	if err != nil {
		return false, err
	}
	var lines []string
	for _, m := range r.plan.dirs.sorted() {
		var line string
		switch target := r.plan.dirs[m]; {
		case current[m] == "":
			line = fmt.Sprintf("Partition %v is not found in any live log dir on broker %d. There is likely an offline log directory on the broker.", m.topicPartition, m.broker)
		case future[m] == "" && current[m] == target:
			line = fmt.Sprintf("Reassignment of replica %v completed successfully.", m)
		case future[m] == "":
			line = fmt.Sprintf("Partition %v on broker %d is not being moved from log dir %s to %s.", m.topicPartition, m.broker, current[m], target)
		case future[m] == target:
			line = fmt.Sprintf("Reassignment of replica %v is still in progress.", m)
		default:
			line = fmt.Sprintf("Partition %v on broker %d is being moved to log dir %s instead of %s.", m.topicPartition, m.broker, future[m], target)
		}
		moving = moving || current[m] == "" || future[m] != ""
		lines = append(lines, operations.EscapeControl(line))
	}
	fmt.Fprintln(r.Out, strings.Join(lines, "\n"))
	return moving, nil
}

// cancelMoves redirects the plan's active moves to the directories that they came from.
func (r *reassigner) cancelMoves() error {
	current, future, err := locateReplicas(r.admin, r.plan.dirs.brokers(), r.live)
	if err != nil {
		return err
	}
	maps.DeleteFunc(current, func(m replica, _ string) bool { return r.plan.dirs[m] == "" || future[m] == "" })
	if len(current) == 0 {
		fmt.Fprint(r.Out, "None of the specified partition moves are active.") // Kafka prints no line end
	}
	return r.moveReplicas(current)
}
