package kafkatools

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/admin/operations"
)

// assignment has the replicas of partitions, the preferred leader first.
type assignment map[topicPartition][]int32

func (a assignment) topics() []string { return sortedKeys(byTopic(a)) }

func (a assignment) brokers() []int32 {
	brokers := map[int32]bool{}
	for _, replicas := range a {
		for _, id := range replicas {
			brokers[id] = true
		}
	}
	return sortedKeys(brokers)
}

// plan is the content of a reassignment file.
type plan struct {
	replicas assignment
	dirs     replicaDirs // without those of anyLogDir
}

const anyLogDir = "any"

func readPlan(c *call) (plan, error) {
	result := plan{assignment{}, replicaDirs{}}
	entries, err := c.readPartitions("reassignment-json-file", "Partition reassignment contains duplicate topic partitions")
	if err != nil {
		return result, err
	}
	if len(entries) == 0 {
		return result, commandFailed("Partition reassignment list cannot be empty")
	}
	for _, p := range sortedPartitions(entries) {
		e := entries[p]
		switch {
		case len(e.Replicas) == 0:
			return result, commandFailed("Partition replica list cannot be empty")
		case slices.Contains(e.Replicas, nil):
			return result, commandFailed("The replica list of partition %v contains null", p)
		}
		var replicas []int32
		for _, id := range e.Replicas {
			replicas = append(replicas, *id)
		}
		if twice := repeated(replicas); len(twice) > 0 {
			return result, commandFailed("Partition replica lists may not contain duplicate entries: %v contains multiple entries for %s", p, ids(twice))
		}
		if e.LogDirs != nil && len(e.LogDirs) != len(replicas) {
			return result, commandFailed("Size of replicas list [%s] is different from size of log dirs list [%s] for partition %v", join(replicas, ", "), join(e.LogDirs, ", "), p)
		}
		result.replicas[p] = replicas
		for i, dir := range e.LogDirs {
			if dir != anyLogDir {
				result.dirs[replica{p, replicas[i]}] = dir
			}
		}
	}
	return result, nil
}

// String returns the plan as readPlan reads it.
func (pl plan) String() string {
	type entry struct {
		Topic     string   `json:"topic"`
		Partition int32    `json:"partition"`
		Replicas  []int32  `json:"replicas"`
		LogDirs   []string `json:"log_dirs"`
	}
	entries := []entry{}
	for _, p := range sortedPartitions(pl.replicas) {
		e := entry{Topic: p.topic, Partition: p.partition, Replicas: pl.replicas[p]}
		for _, id := range e.Replicas {
			e.LogDirs = append(e.LogDirs, cmp.Or(pl.dirs[replica{p, id}], anyLogDir))
		}
		entries = append(entries, e)
	}
	text, _ := json.Marshal(entries) // strings and integers can't fail
	return fmt.Sprintf(`{"version":1,"partitions":%s}`, text)
}

// currentAssignment describes at least one topic. With --verify, a deleted topic is no error.
func currentAssignment(a *admin, topics []string) (assignment, error) {
	metadata, err := kadm.NewClient(a.client).Metadata(operations.Fresh(a.ctx), topics...)
	if err != nil {
		return nil, err
	}
	current := assignment{}
	for _, t := range metadata.Topics.Sorted() {
		switch unknown := is(t.Err, kerr.UnknownTopicOrPartition); {
		case unknown && !a.has("verify"):
			return nil, responseError(kerr.UnknownTopicOrPartition.Code, new("Topic "+t.Topic+" not found."))
		case !unknown && t.Err != nil:
			return nil, t.Err
		}
		for _, p := range t.Partitions {
			current[topicPartition{t.Topic, p.Partition}] = p.Replicas
		}
	}
	return current, nil
}
