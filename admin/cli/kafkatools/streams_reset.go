package kafkatools

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

func streamsResetTool() *tool {
	return &tool{
		name: "kafka-streams-application-reset", class: "org.apache.kafka.tools.StreamsResetter", short: "reset a Kafka Streams application",
		example: "--bootstrap-server 127.0.0.1:9092 --application-id wordcount --input-topics lines --dry-run",
		about: "This tool resets the input offsets of a Kafka Streams application and deletes its internal topics. " +
			"It leaves output topics and local state alone. Run it with --dry-run first.",
		options: []option{
			{name: "bootstrap-server", value: bootstrapOption.value, text: "The bootstrap servers. Default: localhost:9092."},
			{name: "command-config", aliases: []string{"config-file"}, value: "file", text: commandConfig.text},
			{name: "application-id", value: "id", text: "REQUIRED: The application.id."},
			{name: "input-topics", value: "list", text: "The topics whose offsets to reset; by default to the earliest."},
			{name: "intermediate-topics", value: "list", text: "Deprecated: the topics to skip to the end."},
			{name: "internal-topics", value: "list", text: "Delete only these internal topics."},
			{name: "to-offset", value: "offset", text: "Reset to this offset."},
			{name: "to-datetime", value: "time", text: "Reset to the first record at or after YYYY-MM-DDThh:mm:ss.sss."},
			{name: "by-duration", value: "duration", text: "Reset to this long ago: PnDTnHnMnS."},
			{name: "to-earliest", text: "Reset to the earliest offset."},
			{name: "to-latest", text: "Reset to the latest offset."},
			{name: "shift-by", value: "number", text: "Shift offsets by N; negative values move backward."},
			{name: "from-file", value: "file", text: "Reset to the offsets in a CSV file."},
			{name: "force", text: "Remove the members that are still in the group."},
			{name: "dry-run", text: "Only print the actions."},
		},
		run: runJob(parseStreamsReset),
		fail: func(c *call, err error) int {
			fmt.Fprintln(c.Err, "ERROR: "+asJava(err).qualified())
			return 1
		},
	}
}

// streamsInternalSuffix matches the names that Kafka Streams gives to the topics that it creates.
var streamsInternalSuffix = regexp.MustCompile(
	`-(changelog|repartition|subscription-(registration|response)-topic|KTABLE-FK-JOIN-SUBSCRIPTION-(REGISTRATION|RESPONSE)-\d+-topic)$`)

// streamsReset is planned completely before its first change, so that a mistake in the command line changes nothing.
type streamsReset struct {
	*session
	force, dryRun                 bool
	application                   string
	input, intermediate, internal []string // as given
	to                            operations.ResetTo

	existing   []string // the topics of the cluster
	inputPlan  []operations.PlannedOffset
	skipPlan   []operations.PlannedOffset // of the intermediate topics
	deletePlan []string
	members    []operations.GroupMember
}

func parseStreamsReset(r *optionReader) job {
	g := r.given
	if !g.has("application-id") {
		r.fail(usageError("Missing required option(s) [application-id]"))
	}
	r.rejectBlank("application-id", "bootstrap-server")
	topics := func(option string) (names []string) {
		for _, list := range g.values[option] {
			if len(splitList(list)) == 0 { // Kafka would delete all internal topics
				r.fail(usagef("Option --%s has an empty value", option))
			}
			names = append(names, strings.FieldsFunc(list, func(r rune) bool { return r == ',' })...)
		}
		return names
	}
	s := &streamsReset{
		application: r.text("application-id", ""), to: r.resetTo(), force: g.has("force"), dryRun: g.has("dry-run"),
		input: topics("input-topics"), intermediate: topics("intermediate-topics"), internal: topics("internal-topics"),
	}
	if g.count(resetScenarios...) == 0 {
		s.to.Earliest = true
	}
	if !g.has("bootstrap-server") {
		g.values["bootstrap-server"] = []string{"localhost:9092"}
	}
	return job{"describeConsumerGroups", func(connected *session) error {
		s.session = connected
		for _, step := range []func() error{s.checkMembers, s.planDeletion, s.planOffsets, s.removeMembers, s.commitOffsets, s.deleteTopics} {
			if err := step(); err != nil {
				return err
			}
		}
		if len(s.missing(slices.Concat(s.input, s.intermediate))) > 0 {
			return exit(1)
		}
		return nil
	}}
}

// checkMembers rejects a running application. Unlike Kafka's tool, it also sees those that use the streams protocol (KIP-1071).
func (s *streamsReset) checkMembers() error {
	groups, err := operations.DescribeGroups(s.ctx, s.target, operations.DescribeGroupsOptions{Groups: []string{s.application}, View: operations.GroupMembers})
	if is(err, kerr.GroupIDNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if s.members = groups[0].Members; len(s.members) == 0 || s.force {
		return nil
	}
	var ids []string
	for _, m := range s.members {
		ids = append(ids, m.MemberID)
	}
	return javaError{"java.lang.IllegalStateException", fmt.Sprintf("Consumer group '%s' is still active and has following members: %s. "+
		"Make sure to stop all running application instances before running the reset tool. "+
		"You can use option '--force' to remove active members from the group.", s.application, bracketed(ids))}
}

// bracketed prints a list as Java does.
func bracketed(names []string) string {
	return "[" + operations.EscapeControl(strings.Join(names, ", ")) + "]"
}

func (s *streamsReset) planDeletion() error {
	topics, err := operations.ListTopics(s.ctx, s.target, operations.ListTopicsOptions{})
	if err != nil {
		return err
	}
	for _, t := range topics {
		s.existing = append(s.existing, t.Name)
		own := strings.HasPrefix(t.Name, s.application+"-") && streamsInternalSuffix.MatchString(t.Name)
		if own && !slices.Contains(s.input, t.Name) && !slices.Contains(s.intermediate, t.Name) {
			s.deletePlan = append(s.deletePlan, t.Name)
		}
	}
	if len(s.internal) == 0 {
		return nil
	}
	if slices.ContainsFunc(s.internal, func(name string) bool { return !slices.Contains(s.deletePlan, name) }) {
		return illegalArgument("Invalid topic specified in the --internal-topics option. Ensure that the topics specified are all internal topics. " +
			"Do a dry run without the --internal-topics option to see the list of all internal topics that can be deleted.")
	}
	s.deletePlan = s.internal
	return nil
}

func (s *streamsReset) missing(topics []string) []string {
	return slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return slices.Contains(s.existing, name) })
}

// plan computes offsets for the topics that exist.
func (s *streamsReset) plan(topics []string, to operations.ResetTo) ([]operations.PlannedOffset, error) {
	o := operations.PlanOffsetsOptions{Group: s.application, To: to, Current: map[string]map[int32]int64{}}
	for _, name := range topics {
		if slices.Contains(s.existing, name) {
			o.Partitions = append(o.Partitions, operations.PartitionSelection{Topic: name})
			o.Current[name] = map[int32]int64{}
		}
	}
	if len(o.Partitions) == 0 {
		return nil, nil
	}
	if to.ShiftBy != "" {
		committed, err := kadm.NewClient(s.client).FetchOffsets(s.ctx, s.application)
		if err == nil {
			err = committed.Error()
		}
		if err != nil && !is(err, kerr.GroupIDNotFound) {
			return nil, err
		}
		committed.Each(func(r kadm.OffsetResponse) {
			if current := o.Current[r.Topic]; current != nil && r.At >= 0 {
				current[r.Partition] = r.At
			}
		})
	}
	return operations.PlanOffsets(s.ctx, s.target, o)
}

func (s *streamsReset) planOffsets() (err error) {
	onlyIntermediate := slices.DeleteFunc(slices.Clone(s.intermediate), func(name string) bool { return slices.Contains(s.input, name) })
	if s.skipPlan, err = s.plan(onlyIntermediate, operations.ResetTo{Latest: true}); err != nil {
		return err
	}
	if s.inputPlan, err = s.plan(s.input, s.to); err != nil || s.to.File == "" {
		return err
	}
	all, err := s.plan(s.input, operations.ResetTo{Latest: true})
	if err == nil && !slices.EqualFunc(all, s.inputPlan, func(a, b operations.PlannedOffset) bool { return a.Topic == b.Topic && a.Partition == b.Partition }) {
		return illegalArgument("%s must list exactly the partitions of the input topics", s.to.File)
	}
	return err
}

// removeMembers does nothing in a dry run, where Kafka's tool removes them anyway.
func (s *streamsReset) removeMembers() error {
	if len(s.members) == 0 {
		return nil
	}
	fmt.Fprintln(s.out, "Force deleting all active members in the group: "+operations.EscapeControl(s.application))
	if s.dryRun {
		return nil
	}
	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group = s.application
	for _, m := range s.members {
		member := kmsg.LeaveGroupRequestMember{MemberID: m.MemberID, Reason: kmsg.StringPtr("member was removed by an admin")}
		if m.InstanceID != "" {
			member.MemberID = ""
			member.InstanceID = &m.InstanceID
		}
		req.Members = append(req.Members, member)
	}
	resp, err := req.RequestWith(s.ctx, s.session)
	if err != nil {
		return err
	}
	for _, m := range resp.Members {
		if m.ErrorCode != 0 && m.ErrorCode != kerr.UnknownMemberID.Code { // an unknown member has left in the meantime
			return responseError(m.ErrorCode, nil)
		}
	}
	if err := responseError(resp.ErrorCode, nil); err != nil {
		return err
	}
	s.force = false // a running instance joins again, and LeaveGroup does not apply to the streams protocol
	return s.checkMembers()
}

func (s *streamsReset) printTopics() {
	if len(s.input) > 0 {
		fmt.Fprintln(s.out, "Reset-offsets for input topics "+bracketed(s.input))
	}
	if len(s.intermediate) > 0 {
		fmt.Fprintln(s.out, "Seek-to-end for intermediate topics "+bracketed(s.intermediate))
	}
	for _, list := range []struct {
		kind, prefix string
		missing      []string
	}{{"input", "Topic: ", s.missing(s.input)}, {"intermediate", "Topic:", s.missing(s.intermediate)}} {
		if len(list.missing) > 0 {
			fmt.Fprintf(s.out, "Following %s topics are not found, skipping them\n", list.kind)
		}
		for _, name := range list.missing {
			fmt.Fprintln(s.out, list.prefix+operations.EscapeControl(name))
		}
	}
}

func (s *streamsReset) printOffsets() {
	if len(s.inputPlan) > 0 {
		fmt.Fprintf(s.out, "Following input topics offsets will be reset to (for consumer group %s)\n", operations.EscapeControl(s.application))
	}
	for _, p := range s.inputPlan {
		switch {
		case p.NoRecord:
			fmt.Fprintf(s.out, "Partition %d from topic %s is empty, without a committed record. Falling back to latest known offset.\n", p.Partition, p.Topic)
		case p.Requested != nil && *p.Requested >= p.End:
			fmt.Fprintf(s.out, "New offset (%d) is higher than latest offset. Value will be set to %d\n", *p.Requested, p.End)
		case p.Requested != nil && *p.Requested <= p.Start:
			fmt.Fprintf(s.out, "New offset (%d) is lower than earliest offset. Value will be set to %d\n", *p.Requested, p.Start)
		}
	}
	for _, p := range s.inputPlan {
		fmt.Fprintf(s.out, "Topic: %s Partition: %d Offset: %d\n", p.Topic, p.Partition, p.Offset)
	}
	if len(s.skipPlan) > 0 {
		fmt.Fprintf(s.out, "Following intermediate topics offsets will be reset to end (for consumer group %s)\n", operations.EscapeControl(s.application))
	}
	for _, p := range s.skipPlan {
		fmt.Fprintln(s.out, "Topic: "+p.Topic)
	}
}

func (s *streamsReset) commitOffsets() error {
	if s.dryRun {
		fmt.Fprintln(s.out, "----Dry run displays the actions which will be performed when running Streams Reset Tool----")
	}
	if len(s.intermediate) > 0 {
		fmt.Fprintln(s.out, "WARN: `--intermediate-topics` is deprecated and will be removed in a future release")
	}
	if len(s.input)+len(s.intermediate) == 0 {
		fmt.Fprintln(s.out, "No input or intermediate topics specified. Skipping seek.")
	}
	s.printTopics()
	s.printOffsets()
	offsets := map[string]map[int32]int64{}
	for _, p := range slices.Concat(s.inputPlan, s.skipPlan) {
		if offsets[p.Topic] == nil {
			offsets[p.Topic] = map[int32]int64{}
		}
		offsets[p.Topic][p.Partition] = p.Offset
	}
	if len(offsets) == 0 {
		return nil
	}
	if !s.dryRun {
		if err := operations.CommitOffsets(s.ctx, s.target, s.application, offsets); err != nil {
			return kafkaException("Resetting offsets failed: %s", operations.Explain(err)) // names each partition that failed
		}
	}
	fmt.Fprintln(s.out, "Done.")
	return nil
}

func (s *streamsReset) deleteTopics() error {
	kind := "inferred"
	if len(s.internal) > 0 {
		kind = "specified"
	}
	fmt.Fprintf(s.out, "Deleting %s internal topics %s\n", kind, bracketed(s.deletePlan))
	if !s.dryRun && len(s.deletePlan) > 0 {
		result, err := operations.DeleteTopics(s.ctx, s.target, operations.DeleteTopicsOptions{Names: slices.Compact(slices.Sorted(slices.Values(s.deletePlan)))})
		if err != nil {
			if result != nil {
				fmt.Fprintln(s.out, "Deleted only "+bracketed(result.Deleted))
			}
			return javaError{"java.lang.RuntimeException", "Encountered an error deleting one or more topics: " + operations.Explain(err)}
		}
	}
	fmt.Fprintln(s.out, "Done.")
	return nil
}
