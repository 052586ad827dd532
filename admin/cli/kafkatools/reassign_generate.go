package kafkatools

import (
	"cmp"
	"fmt"
	"slices"
)

func generatePlan(a *admin) error {
	in, err := a.readJSON("topics-to-move-json-file")
	if err != nil {
		return err
	}
	var topics []string
	for _, t := range in.Topics {
		topics = append(topics, t.Topic)
	}
	if len(topics) == 0 || slices.Contains(topics, "") {
		return commandFailed(`Expected at least one topic, in the form {"topics":[{"topic":"NAME"}]}`)
	}
	if twice := repeated(topics); len(twice) > 0 {
		return commandFailed("List of topics to reassign contains duplicate entries: [%s]", join(twice, ", "))
	}
	live, err := a.liveBrokers()
	if err != nil {
		return err
	}
	racks, err := targetRacks(a.call, live)
	if err != nil {
		return err
	}
	current, err := currentAssignment(a, topics)
	if err != nil {
		return err
	}
	active, err := listReassignments(a.ctx, a)
	if err != nil {
		return err
	}
	factors := map[topicPartition]int{}
	for p, replicas := range current {
		factors[p] = len(except(replicas, active[p].RemovingReplicas))
	}
	proposed, err := place(factors, racks)
	if err != nil { // not wrapped like an error of a broker
		fmt.Fprintf(a.Out, "Error: %v\n%s\n\n", err, asJava(err).qualified())
		return exit(1)
	}
	rollback, err := withLogDirs(a, current, sortedKeys(live))
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Out, "Current partition replica assignment\n%v\n\nProposed partition reassignment configuration\n%v\n", rollback, plan{replicas: proposed})
	return nil
}

// targetRacks returns the brokers of --broker-list with their racks. Kafka skips unknown brokers; here they are an error.
func targetRacks(c *call, live map[int32]string) (map[int32]string, error) {
	brokers, err := c.idList("broker-list")
	if err != nil {
		return nil, err
	}
	if twice := repeated(brokers); len(twice) > 0 {
		return nil, commandFailed("Broker list contains duplicate entries: [%s]", join(twice, ", "))
	}
	racks := map[int32]string{}
	for _, id := range brokers {
		switch rack, ok := live[id]; {
		case !ok:
			return nil, commandFailed("Unknown broker id %d", id)
		case c.has("disable-rack-aware"):
			racks[id] = ""
		case (rack == "") != (live[brokers[0]] == ""):
			return nil, operationFailed("Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without rack information.")
		default:
			racks[id] = rack
		}
	}
	return racks, nil
}

// place assigns partitions with the given replication factors to brokers. Leaders go round-robin. Each follower goes to the least loaded
// broker in the racks with the fewest replicas of its partition. Ties are broken in an order that shifts in each round, so that the
// partitions of one leader fail over to different brokers.
func place(factors map[topicPartition]int, racks map[int32]string) (assignment, error) {
	brokers := sortedKeys(racks)
	partitions := sortedPartitions(factors)
	result := assignment{}
	load := map[int32]int{}
	for i, p := range partitions {
		if max(factors[p], 1) > len(brokers) {
			return nil, javaError{"org.apache.kafka.common.errors.InvalidReplicationFactorException", fmt.Sprintf("The target replication factor of %d cannot be reached "+
				"because only %d broker(s) are registered or some brokers have all their log directories cordoned.", factors[p], len(brokers))}
		}
		leader := brokers[i%len(brokers)]
		result[p] = []int32{leader}
		load[leader]++
	}
	for i, p := range partitions {
		start := (i + 1 + i/len(brokers)) % len(brokers)
		order := slices.Concat(brokers[start:], brokers[:start])
		inRack := map[string]int{racks[result[p][0]]: 1}
		for len(result[p]) < factors[p] {
			next := slices.MinFunc(except(order, result[p]), func(a, b int32) int { return cmp.Or(inRack[racks[a]]-inRack[racks[b]], load[a]-load[b]) })
			result[p] = append(result[p], next)
			inRack[racks[next]]++
			load[next]++
		}
	}
	return result, nil
}
