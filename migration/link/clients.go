package link

// No Kafka request lists connections, so the source's clients are inferred from group members, committed offsets and
// growing logs. A consumer that neither joins a group nor commits is not found, nor is a producer while it is idle.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// groupMember is a member of a group at the source.
type groupMember struct {
	group, id, clientID, host string
	share                     bool
}

// checkMembers returns an error for each group with members that a switchover would leave at the source.
func (s *source) checkMembers(ctx context.Context) error {
	members, err := s.directMembers(ctx)
	errs := []error{wrapError("cannot list the source's group members", err)}
	clients, remedies := map[string][]string{}, map[string]string{}
	for _, m := range members {
		clients[m.group] = append(clients[m.group], m.clientID+" at "+strings.TrimPrefix(m.host, "/"))
		switch {
		case !s.Forwarding:
			remedies[m.group] = "stop them, or leave the group there with `link alter --exclude-groups`"
		case m.share && s.following() != nil:
			remedies[m.group] = "stop them, and start them here after the switch, because share groups are not forwarded"
		default:
			remedies[m.group] = "point them at this cluster"
		}
	}
	for _, group := range slices.Sorted(maps.Keys(clients)) {
		errs = append(errs, fmt.Errorf("group %s has members that use the source directly (%s): %s. A killed member counts until its session expires",
			group, listOf(clients[group]), remedies[group]))
	}
	return errors.Join(errs...)
}

// directMembers returns the members of the groups that move with a switchover. Those are the selected groups with an
// offset in a selected topic. If the whole cluster moves, so do groups without offsets, such as Kafka Connect's.
func (s *source) directMembers(ctx context.Context) ([]groupMember, error) {
	members, err := s.readMembers(ctx)
	if s.Forwarding && len(members) > 0 {
		known, nodesErr := s.gatherClients(ctx)
		members = slices.DeleteFunc(members, func(m groupMember) bool { return known.forwarded[memberKey(m.group, m.id)] })
		err = errors.Join(err, nodesErr)
	}
	if len(members) == 0 || !isPartial(&s.LinkSettings) {
		return members, err
	}
	offsets, shares, offsetsErr := s.groupReader().readGroups(ctx)
	maps.Copy(offsets, shares)
	return slices.DeleteFunc(members, func(m groupMember) bool {
		if len(offsets[m.group]) == 0 {
			return !s.standby
		}
		return !slices.ContainsFunc(offsets[m.group], s.selectsOffset)
	}), errors.Join(err, offsetsErr)
}

func (s *settings) selectsOffset(at offset) bool { return s.topics.selects(s.sourceName(at.Topic)) }

// readMembers returns the members of the selected groups. After an error the result is partial.
func (s *source) readMembers(ctx context.Context) (members []groupMember, err error) {
	list, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	byType := map[string][]string{}
	for _, g := range list.Groups {
		if s.groups.selects(g.Group) && g.GroupState != "Empty" && g.GroupState != "Dead" {
			byType[g.GroupType] = append(byType[g.GroupType], g.Group)
		}
	}
	errs := []error{s.sourceError(list.ErrorCode, "Describe", "--cluster")}
	for groupType, names := range byType {
		for chunk := range slices.Chunk(names, maxGroupsPerRequest) {
			resp, err := s.describeGroups(ctx, groupType, chunk)
			if err != nil {
				return members, s.groupReader().coordinatorError(err)
			}
			found, codes := membersIn(resp)
			members = append(members, found...)
			for _, group := range chunk {
				if codes[group] != kafkaproto.ErrGroupIDNotFound.Num {
					errs = append(errs, s.sourceError(codes[group], "Describe", "--group "+group))
				}
			}
		}
	}
	return members, errors.Join(errs...)
}

func (s *source) describeGroups(ctx context.Context, groupType string, names []string) (kmsg.Response, error) {
	switch strings.ToLower(groupType) {
	case "consumer":
		return s.Request(ctx, &kmsg.ConsumerGroupDescribeRequest{Groups: names})
	case "share":
		return s.Request(ctx, &kmsg.ShareGroupDescribeRequest{GroupIDs: names})
	case "streams":
		return s.describeStreamsGroups(ctx, names)
	}
	return s.Request(ctx, &kmsg.DescribeGroupsRequest{Groups: names})
}

// describeStreamsGroups finds the coordinators itself, because kgo does not route this request.
func (s *source) describeStreamsGroups(ctx context.Context, names []string) (kmsg.Response, error) {
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKeys: names}).RequestWith(ctx, s)
	if err != nil {
		return nil, err
	}
	all := kmsg.NewPtrStreamsGroupDescribeResponse()
	for _, c := range found.Coordinators {
		if c.ErrorCode != 0 {
			all.Groups = append(all.Groups, kmsg.StreamsGroupDescribeResponseGroup{Group: c.Key, ErrorCode: c.ErrorCode})
			continue
		}
		req := &kmsg.StreamsGroupDescribeRequest{Groups: []string{c.Key}}
		resp, err := req.RequestWith(ctx, s.client.Broker(int(c.NodeID)))
		if err != nil {
			return nil, err
		}
		all.Groups = append(all.Groups, resp.Groups...)
	}
	return all, nil
}

// membersIn returns the members in a response of describeGroups, and each group's error code.
func membersIn(resp kmsg.Response) (members []groupMember, codes map[string]int16) {
	codes = map[string]int16{}
	switch resp := resp.(type) {
	case *kmsg.DescribeGroupsResponse:
		for _, g := range resp.Groups {
			codes[g.Group] = g.ErrorCode
			for _, m := range g.Members {
				members = append(members, groupMember{g.Group, m.MemberID, m.ClientID, m.ClientHost, false})
			}
		}
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, g := range resp.Groups {
			codes[g.Group] = g.ErrorCode
			for _, m := range g.Members {
				members = append(members, groupMember{g.Group, m.MemberID, m.ClientID, m.ClientHost, false})
			}
		}
	case *kmsg.ShareGroupDescribeResponse:
		for _, g := range resp.Groups {
			codes[g.GroupID] = g.ErrorCode
			for _, m := range g.Members {
				members = append(members, groupMember{g.GroupID, m.MemberID, m.ClientID, m.ClientHost, true})
			}
		}
	case *kmsg.StreamsGroupDescribeResponse:
		for _, g := range resp.Groups {
			codes[g.Group] = g.ErrorCode
			for _, m := range g.Members {
				members = append(members, groupMember{g.Group, m.MemberID, m.ClientID, m.ClientHost, false})
			}
		}
	}
	return members, codes
}

// recentPeriod is how long after its last write a producer is reported as a client of the source.
const recentPeriod = time.Minute

// recentWrites returns an error for each topic whose mirror has seen the source's log grow within a period.
func (s *source) recentWrites(ctx context.Context, all *report, within time.Duration) error {
	var written []topicPartition
	for _, p := range all.Partitions {
		if p.Grew && p.Idle < within {
			written = append(written, p.topicPartition())
		}
	}
	return s.writersError(ctx, written, fmt.Sprintf("received records at the source in the last %.0f s", within.Seconds()))
}

// writersError returns an error for each topic of the partitions, with its producers.
func (s *source) writersError(ctx context.Context, written []topicPartition, what string) error {
	partitions := map[string][]int32{}
	for _, p := range written {
		name := s.sourceName(p.Topic)
		partitions[name] = append(partitions[name], p.Partition)
	}
	topics := slices.Sorted(maps.Keys(partitions))
	req := kmsg.NewPtrDescribeProducersRequest()
	for _, name := range topics[:min(len(topics), maxLines)] {
		req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: name, Partitions: partitions[name]})
	}
	producers := s.recentProducers(ctx, req)
	var errs []error
	for _, name := range topics {
		from := ""
		if len(producers[name]) > 0 {
			from = " (from " + listOf(producers[name]) + ")"
		}
		errs = append(errs, fmt.Errorf("topic %s %s%s: stop its producers first, or leave it there with `link alter --exclude-topics`", name, what, from))
	}
	return errors.Join(errs...)
}

// recentProducers names the idempotent and transactional producers by topic. Kafka keeps no trace of the others. The
// names only add to a message, so errors leave them out.
func (s *source) recentProducers(ctx context.Context, req *kmsg.DescribeProducersRequest) map[string][]string {
	if len(req.Topics) == 0 {
		return nil
	}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return nil
	}
	ids := s.transactionalIDs(ctx)
	names := map[string][]string{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			for _, producer := range p.ActiveProducers {
				if s.now().Sub(time.UnixMilli(producer.LastTimestamp)) <= recentPeriod {
					names[t.Topic] = append(names[t.Topic], producerName(ids, producer.ProducerID))
				}
			}
		}
	}
	return names
}

// commits are the source's committed offsets, by group.
type commits map[string]map[topicPartition]int64

// readCommits returns the offsets of the selected groups in the selected topics.
func (s *source) readCommits(ctx context.Context) (commits, error) {
	if !s.copiesOffsets() {
		return nil, nil
	}
	var consumers map[string][]offset
	err := s.retry(ctx, settleTimeout, func() (err error) {
		consumers, _, err = s.groupReader().readGroups(ctx)
		return err
	})
	all := commits{}
	for group, list := range consumers {
		all[group] = map[topicPartition]int64{}
		for _, at := range list {
			if s.selectsOffset(at) {
				all[group][at.topicPartition] = at.Offset
			}
		}
	}
	return all, err
}

// checkCommits returns an error if offsets were committed since before. That finds the consumers that assign their
// partitions themselves, as Flink's do.
func (s *source) checkCommits(ctx context.Context, before commits) error {
	now, err := s.readCommits(ctx)
	var groups []string
	for group := range now {
		if !maps.Equal(now[group], before[group]) {
			groups = append(groups, group)
		}
	}
	if err != nil || len(groups) == 0 {
		return err
	}
	return fmt.Errorf("groups are still committing offsets at the source (%s): stop their consumers", listOf(groups))
}
