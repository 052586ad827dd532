package kafkatools

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

const (
	leaderRate       = "leader.replication.throttled.rate"
	followerRate     = "follower.replication.throttled.rate"
	logDirRate       = "replica.alter.log.dirs.io.max.bytes.per.second"
	leaderReplicas   = "leader.replication.throttled.replicas"
	followerReplicas = "follower.replication.throttled.replicas"
)

// configure sets properties of a resource to one value, or removes them if that is nil.
func (r *reassigner) configure(kind, name string, value *string, keys ...string) error {
	o := operations.AlterConfigsOptions{Resource: operations.ConfigResource{Kind: kind, Name: name}, Blind: true}
	op := operations.ConfigSet
	if value == nil {
		op = operations.ConfigUnset
	}
	for _, key := range keys {
		o.Changes = append(o.Changes, operations.ConfigChange{Name: key, Op: op, Value: value})
	}
	_, err := operations.AlterConfigs(r.ctx, r.target, o)
	return err
}

// configureBrokers skips brokers that are down: a reassignment is how their replicas are replaced.
func (r *reassigner) configureBrokers(brokers []int32, value *string, keys ...string) error {
	for _, id := range brokers {
		if !slices.Contains(r.live, id) {
			r.warn(r.tool.class, fmt.Sprintf("Broker %d is not available; its throttle is unchanged", id))
		} else if err := r.configure("broker", fmt.Sprint(id), value, keys...); err != nil {
			return err
		}
	}
	return nil
}

func (r *reassigner) setThrottles(current assignment) error {
	if r.throttle >= 0 || r.dirThrottle >= 0 {
		fmt.Fprintln(r.Out, "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.")
	}
	if r.throttle >= 0 {
		if err := r.throttleReplication(current); err != nil {
			return err
		}
		fmt.Fprintf(r.Out, "The inter-broker throttle limit was set to %d B/s\n", r.throttle)
	}
	if r.dirThrottle >= 0 {
		if err := r.configureBrokers(r.plan.dirs.brokers(), new(fmt.Sprint(r.dirThrottle)), logDirRate); err != nil {
			return err
		}
		fmt.Fprintf(r.Out, "The replica-alter-dir throttle limit was set to %d B/s\n", r.dirThrottle)
	}
	return nil
}

// throttleReplication throttles the existing replicas as leaders and the new ones as followers. It includes the active reassignments,
// because a topic's lists are replaced as a whole.
func (r *reassigner) throttleReplication(current assignment) error {
	sources := maps.Clone(current)
	destinations := assignment{}
	for p, active := range r.active {
		sources[p] = except(active.Replicas, active.AddingReplicas)
		destinations[p] = active.AddingReplicas
	}
	for p, replicas := range r.plan.replicas {
		destinations[p] = except(replicas, sources[p])
	}
	for key, side := range map[string]assignment{leaderReplicas: sources, followerReplicas: destinations} {
		for topic, partitions := range byTopic(side) {
			var entries []string
			for _, p := range partitions {
				for _, id := range side[topicPartition{topic, p}] {
					entries = append(entries, fmt.Sprintf("%d:%d", p, id))
				}
			}
			slices.Sort(entries)
			if err := r.configure("topic", topic, new(strings.Join(entries, ",")), key); err != nil {
				return err
			}
		}
	}
	return r.configureBrokers(union(sources.brokers(), destinations.brokers()), new(fmt.Sprint(r.throttle)), leaderRate, followerRate)
}

func union(a, b []int32) []int32 {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func (r *reassigner) clearThrottles() error {
	if r.has("preserve-throttles") {
		return nil
	}
	brokers := union(r.live, r.plan.replicas.brokers())
	fmt.Fprintf(r.Out, "Clearing broker-level throttles on broker%s %s\n", plural(len(brokers)), ids(brokers))
	if err := r.configureBrokers(brokers, nil, leaderRate, followerRate, logDirRate); err != nil {
		return err
	}
	topics := r.plan.replicas.topics()
	fmt.Fprintf(r.Out, "Clearing topic-level throttles on topic%s %s\n", plural(len(topics)), operations.EscapeControl(join(topics, ",")))
	var first error
	for _, topic := range topics { // a deleted topic must not leave the others throttled
		first = cmp.Or(first, r.configure("topic", topic, nil, leaderReplicas, followerReplicas))
	}
	return first
}
