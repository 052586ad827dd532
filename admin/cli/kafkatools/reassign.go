package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

func reassignTool() *tool {
	generate := []string{"generate"}
	execute := []string{"execute"}
	return &tool{
		name: "kafka-reassign-partitions", class: "org.apache.kafka.tools.reassign.ReassignPartitionsCommand", short: "move replicas between brokers and log directories",
		example: "--bootstrap-server 127.0.0.1:9092 --execute --reassignment-json-file plan.json",
		about:   "This tool helps to move topic partitions between replicas.",
		options: []option{
			bootstrapOption, commandConfig,
			{name: controllerOption.name, with: []string{"list"}, value: controllerOption.value, text: "With --list: controller listeners, instead of --bootstrap-server."},
			{name: "generate", text: "Propose a reassignment."},
			{name: "execute", text: "Start a reassignment."},
			{name: "verify", text: "Show the state of a reassignment, and remove the throttles once none is active."},
			{name: "cancel", text: "Cancel a reassignment."},
			{name: "list", text: "List the active reassignments."},
			{name: "reassignment-json-file", with: []string{"execute", "verify", "cancel"}, value: "file",
				text: `{"partitions": [{"topic": "orders", "partition": 0, "replicas": [1,2], "log_dirs": ["any","/data/b"]}]}; log_dirs is optional.`},
			{name: "topics-to-move-json-file", with: generate, value: "file", text: `With --generate: {"topics": [{"topic": "orders"}]}.`},
			{name: "broker-list", with: generate, value: "id,...", text: "With --generate: the target brokers."},
			{name: "disable-rack-aware", with: generate, text: "With --generate: ignore racks."},
			{name: "additional", with: execute, text: "Execute although other reassignments are active, or change the throttle."},
			{name: "disallow-replication-factor-change", with: execute, text: "Reject partitions whose replication factor would change."},
			{name: "throttle", with: execute, value: "bytes/s", text: "Limit replication between brokers."},
			{name: "replica-alter-log-dirs-throttle", with: execute, value: "bytes/s", text: "Limit moves between log directories."},
			{name: "timeout", with: []string{"execute", "cancel"}, value: "ms", text: "How long to wait for log directory moves to start. Default: 10000."},
			{name: "preserve-throttles", with: []string{"verify", "cancel"}, text: "Keep the throttles."},
		},
		run: runReassign,
		fail: func(c *call, err error) int {
			if asJava(err).class == terseException {
				fmt.Fprintln(c.Out, failureText(err))
			} else {
				fmt.Fprintf(c.Out, "Error: %s\n\n", failureText(err))
			}
			return 1
		},
	}
}

func checkReassign(c *call) error {
	actions := []string{"generate", "execute", "verify", "cancel", "list"}
	if c.count(actions...) != 1 {
		return usageError("Command must include exactly one action: --" + strings.Join(actions, ", --"))
	}
	if c.requireBootstrap() != nil {
		return usageError("Please specify either --bootstrap-server or --bootstrap-controller")
	}
	action := actions[slices.IndexFunc(actions, c.has)]
	for _, o := range c.tool.options {
		if c.has(o.name) && o.with != nil && !slices.Contains(o.with, action) {
			return usagef(`Option "[%s]" can't be used with action "[%s]"`, o.name, action)
		}
	}
	switch action {
	case "list":
		return nil
	case "generate":
		return c.require("topics-to-move-json-file", "broker-list")
	}
	return c.require("reassignment-json-file")
}

// reassigner executes, verifies or cancels a plan.
type reassigner struct {
	*admin
	plan                  plan
	throttle, dirThrottle int64 // bytes per second; negative: none
	moveTimeout           time.Duration
	live                  []int32
	active                map[topicPartition]reassignment
}

func runReassign(c *call) error {
	switch err := checkReassign(c); {
	case err != nil:
		return err
	case c.has("list"):
		return c.withAdmin("listPartitionReassignments", printReassignments)
	case c.has("generate"):
		return c.withAdmin("describeTopics", generatePlan)
	}
	throttle, throttleErr := c.number("throttle", -1)
	dirThrottle, dirThrottleErr := c.number("replica-alter-log-dirs-throttle", -1)
	timeout, timeoutErr := c.number32("timeout", 10_000)
	wanted, err := readPlan(c)
	if err := cmp.Or(throttleErr, dirThrottleErr, timeoutErr, err); err != nil {
		return err
	}
	return c.withAdmin("listPartitionReassignments", func(a *admin) error {
		live, err := a.liveBrokers()
		if err != nil {
			return err
		}
		r := &reassigner{admin: a, plan: wanted, throttle: throttle, dirThrottle: dirThrottle, moveTimeout: time.Duration(timeout) * time.Millisecond, live: sortedKeys(live)}
		switch r.active, err = listReassignments(a.ctx, a); {
		case err != nil:
			return err
		case c.has("execute"):
			return r.execute()
		case c.has("verify"):
			return r.verify()
		}
		return r.cancel()
	})
}

type reassignment = kmsg.ListPartitionReassignmentsResponseTopicPartition

// listReassignments returns all active reassignments. kadm can only list those of named partitions.
func listReassignments(ctx context.Context, to kmsg.Requestor) (map[topicPartition]reassignment, error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	active := map[topicPartition]reassignment{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			active[topicPartition{t.Topic, p.Partition}] = p
		}
	}
	return active, responseError(resp.ErrorCode, resp.ErrorMessage)
}

func printReassignments(a *admin) error {
	active, err := listReassignments(a.ctx, a)
	if err != nil {
		return err
	}
	if len(active) == 0 {
		fmt.Fprintln(a.Out, "No partition reassignments found.")
		return nil
	}
	fmt.Fprintln(a.Out, "Current partition reassignments:")
	for _, p := range sortedPartitions(active) {
		fmt.Fprintf(a.Out, "%v: replicas: %s.", p, ids(active[p].Replicas))
		if adding := active[p].AddingReplicas; len(adding) > 0 {
			fmt.Fprintf(a.Out, " adding: %s.", ids(adding))
		}
		if removing := active[p].RemovingReplicas; len(removing) > 0 {
			fmt.Fprintf(a.Out, " removing: %s.", ids(removing))
		}
		fmt.Fprintln(a.Out)
	}
	return nil
}

func plural(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

func (r *reassigner) execute() error {
	if len(r.active) > 0 && !r.has("additional") {
		return terse("Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment " +
			"in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the current reassignment.")
	}
	if unknown := except(r.plan.replicas.brokers(), r.live); len(unknown) > 0 {
		return commandFailed("Unknown broker id %d", unknown[0])
	}
	current, err := currentAssignment(r.admin, r.plan.replicas.topics())
	if err != nil {
		return err
	}
	partitions := sortedPartitions(r.plan.replicas)
	if missing := slices.DeleteFunc(slices.Clone(partitions), func(p topicPartition) bool { return current[p] != nil }); len(missing) > 0 {
		return responseError(kerr.UnknownTopicOrPartition.Code, new("Unable to find partition: "+join(missing, ", ")))
	}
	maps.DeleteFunc(current, func(p topicPartition, _ []int32) bool { return r.plan.replicas[p] == nil })
	rollback, err := withLogDirs(r.admin, current, r.live)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.Out, "Current partition replica assignment\n\n%v\n\nSave this to use as the --reassignment-json-file option during rollback\n", rollback)
	if err := r.setThrottles(current); err != nil {
		return err
	}
	if err := r.alter(r.plan.replicas, "Error reassigning partition(s):"); err != nil {
		return err
	}
	fmt.Fprintf(r.Out, "Successfully started partition reassignment%s for %s\n", plural(len(partitions)), join(partitions, ","))
	return r.moveReplicas(r.plan.dirs)
}

// alter starts reassignments, or cancels those with nil replicas. It prints the failed partitions below a heading.
func (r *reassigner) alter(target assignment, heading string) error {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.TimeoutMillis = r.timeoutMillis()
	req.AllowReplicationFactorChange = !r.has("disallow-replication-factor-change")
	for topic, partitions := range byTopic(target) {
		t := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: topic}
		for _, p := range partitions {
			t.Partitions = append(t.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: p, Replicas: target[topicPartition{topic, p}]})
		}
		req.Topics = append(req.Topics, t)
	}
	if !req.AllowReplicationFactorChange { // version 0 would drop the field
		versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(r.ctx, r)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == req.Key() && k.MaxVersion > 0 }) {
			return terse("The broker does not support --disallow-replication-factor-change.")
		}
	}
	resp, err := req.RequestWith(r.ctx, r)
	if err != nil {
		return err
	}
	failed := map[topicPartition]error{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				failed[topicPartition{t.Topic, p.Partition}] = responseError(p.ErrorCode, p.ErrorMessage)
			}
		}
	}
	if len(failed) == 0 {
		return responseError(resp.ErrorCode, resp.ErrorMessage)
	}
	fmt.Fprintln(r.Out, heading)
	for _, p := range sortedPartitions(failed) {
		fmt.Fprintf(r.Out, "%v: %s\n", p, operations.EscapeControl(failed[p].Error()))
	}
	return exit(1)
}

func (r *reassigner) verify() error {
	current, err := currentAssignment(r.admin, r.plan.replicas.topics())
	if err != nil {
		return err
	}
	fmt.Fprintln(r.Out, "Status of partition reassignment:")
	for _, p := range sortedPartitions(r.plan.replicas) {
		switch _, active := r.active[p]; {
		case active:
			fmt.Fprintf(r.Out, "Reassignment of partition %v is still in progress.\n", p)
		case slices.Equal(current[p], r.plan.replicas[p]):
			fmt.Fprintf(r.Out, "Reassignment of partition %v is completed.\n", p)
		default:
			fmt.Fprintf(r.Out, "There is no active reassignment of partition %v, but replica set is %s rather than %s.\n", p, ids(current[p]), ids(r.plan.replicas[p]))
		}
	}
	moving, err := r.verifyMoves()
	if err != nil || moving || len(r.active) > 0 { // broker throttles also serve the reassignments of other plans
		return err
	}
	return r.clearThrottles()
}

func (r *reassigner) cancel() error {
	cancelled := assignment{}
	for p := range r.plan.replicas {
		if _, active := r.active[p]; active {
			cancelled[p] = nil
		}
	}
	if len(cancelled) == 0 {
		fmt.Fprintln(r.Out, "None of the specified partition reassignments are active.")
	} else {
		if err := r.alter(cancelled, "Error cancelling partition reassignment"+plural(len(cancelled))+" for:"); err != nil {
			return err
		}
		fmt.Fprintf(r.Out, "Successfully cancelled partition reassignment%s for: %s\n", plural(len(cancelled)), join(sortedPartitions(cancelled), ","))
	}
	if err := r.cancelMoves(); err != nil {
		return err
	}
	return r.clearThrottles()
}
