package rpc

import (
	"context"
	"errors"
	"strconv"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

type groupService struct{ s *Server }

var groupColumns = map[string]func(*operations.GroupSummary) column{
	"group":       func(g *operations.GroupSummary) column { return text(g.Group) },
	"state":       func(g *operations.GroupSummary) column { return text(g.State) },
	"type":        func(g *operations.GroupSummary) column { return text(g.Type) },
	"coordinator": func(g *operations.GroupSummary) column { return number(int64(g.Coordinator)) },
	"members":     func(g *operations.GroupSummary) column { return optionalNumber(g.Members) },
	"lag":         func(g *operations.GroupSummary) column { return optionalNumber(g.Lag) },
}

// ListGroups implements v1.GroupServiceHandler.
func (groupService) ListGroups(ctx context.Context, req *v1.ListGroupsRequest) (*v1.ListGroupsResponse, error) {
	found, err := operations.ListGroups(ctx, target(ctx), operations.ListGroupsOptions{States: req.States, Types: req.Types})
	if len(found) == 0 && err != nil {
		return nil, err
	}
	resp := &v1.ListGroupsResponse{Errors: errorsOf(err)}
	var some operations.GroupList
	for _, g := range found {
		if hasText(g.Group, req.Filter) {
			some = append(some, g)
		}
	}
	byDetail := ordersBy(req.OrderBy, "members", "lag")
	if byDetail {
		some.AddDetails(ctx, target(ctx))
	}
	list, next, err := pageOf(req, req.OrderBy, some, func(g *operations.GroupSummary) string { return g.Group }, groupColumns)
	if err != nil {
		return nil, err
	}
	if req.Details && !byDetail {
		operations.GroupList(list).AddDetails(ctx, target(ctx))
	}
	resp.NextPageToken = next
	return toResponse(resp, rows{"groups": list})
}

// DescribeGroups implements v1.GroupServiceHandler.
func (g groupService) DescribeGroups(ctx context.Context, req *v1.DescribeGroupsRequest) (*v1.DescribeGroupsResponse, error) {
	if err := checkNames("groups", req.Groups); err != nil {
		return nil, err
	}
	view := operations.GroupView(req.View)
	switch view {
	case "":
		view = operations.GroupOffsets
	case operations.GroupOffsets, operations.GroupMembers, operations.GroupState:
	default:
		return nil, invalid("unknown view %.40q (allowed: offsets, members, state)", req.View)
	}
	list, err := operations.DescribeGroups(ctx, target(ctx), operations.DescribeGroupsOptions{Groups: distinct(req.Groups), View: view, Topic: req.Topic})
	if len(list) == 0 && err != nil {
		return nil, err
	}
	for i := range list {
		c := &list[i].Coordinator
		c.Host, c.Port, _ = g.s.o.Address(c.ID)
	}
	return toResponse(&v1.DescribeGroupsResponse{Errors: errorsOf(err)}, rows{"groups": list})
}

// ResetOffsets implements v1.GroupServiceHandler.
func (groupService) ResetOffsets(ctx context.Context, req *v1.ResetOffsetsRequest) (*v1.ResetOffsetsResponse, error) {
	if err := checkNames("group", []string{req.Group}); err != nil {
		return nil, err
	}
	if len(req.Offsets) == 0 && req.AllTopics == (len(req.Topics) > 0) {
		return nil, invalid("specify exactly one of topics, allTopics")
	}
	topics, err := parseSelections(req.Topics)
	if err != nil {
		return nil, err
	}
	o := operations.ResetOffsetsOptions{Groups: []string{req.Group}, Topics: topics, AllTopics: req.AllTopics, Execute: !req.DryRun}
	for _, p := range req.Offsets {
		o.Planned = append(o.Planned, operations.ResetOffset{Group: req.Group, Topic: p.Topic, Partition: p.Partition, Offset: p.Offset})
	}
	if len(req.Offsets) == 0 || req.To != "" {
		o.To, err = resetTo(req.To)
		if err != nil {
			return nil, err
		}
	}
	reset, err := operations.ResetOffsets(ctx, target(ctx), o)
	if reset == nil {
		return nil, err
	}
	return toResponse(&v1.ResetOffsetsResponse{Errors: errorsOf(err)}, reset)
}

// resetTo determines which of Kafka's offset reset options a string specifies.
func resetTo(to string) (r operations.ResetTo, err error) {
	_, notNumber := strconv.ParseInt(to, 10, 64)
	switch {
	case to == "":
		return r, invalid("to: specify one of earliest, latest, current, an offset, +N, -N, a time or a duration ago")
	case to == "earliest":
		r.Earliest = true
	case to == "latest":
		r.Latest = true
	case to == "current":
		r.Current = true
	case notNumber == nil && (to[0] == '+' || to[0] == '-'):
		r.ShiftBy = to
	case notNumber == nil:
		r.Offset = to
	default:
		r.Datetime = to
	}
	return r, nil
}

// DeleteOffsets implements v1.GroupServiceHandler.
func (groupService) DeleteOffsets(ctx context.Context, req *v1.DeleteOffsetsRequest) (*v1.DeleteOffsetsResponse, error) {
	if err := errors.Join(checkNames("group", []string{req.Group}), checkNames("topics", req.Topics)); err != nil {
		return nil, err
	}
	topics, err := parseSelections(req.Topics)
	if err != nil {
		return nil, err
	}
	deleted, err := operations.DeleteGroupOffsets(ctx, target(ctx), req.Group, topics)
	if deleted == nil || err != nil && !anyDeleted(deleted.Offsets) {
		return nil, err
	}
	return toResponse(&v1.DeleteOffsetsResponse{Errors: errorsOf(err)}, deleted)
}

func anyDeleted(list []operations.DeletedOffset) bool {
	for _, o := range list {
		if o.Error == "" {
			return true
		}
	}
	return false
}

// DeleteGroups implements v1.GroupServiceHandler.
func (groupService) DeleteGroups(ctx context.Context, req *v1.DeleteGroupsRequest) (*v1.DeleteGroupsResponse, error) {
	if err := checkNames("groups", req.Groups); err != nil {
		return nil, err
	}
	if req.DryRun {
		return findGroups(ctx, req)
	}
	deleted, err := operations.DeleteGroups(ctx, target(ctx), operations.DeleteGroupsOptions{Groups: req.Groups, IfExists: req.IfExists})
	if deleted == nil || len(deleted.Deleted) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.DeleteGroupsResponse{Errors: errorsOf(err)}, deleted)
}

// findGroups handles a dry run of DeleteGroups: it returns the groups that could be deleted.
func findGroups(ctx context.Context, req *v1.DeleteGroupsRequest) (*v1.DeleteGroupsResponse, error) {
	all, err := operations.ListGroups(ctx, target(ctx), operations.ListGroupsOptions{})
	resp := &v1.DeleteGroupsResponse{DryRun: true, Errors: errorsOf(err)}
	states := map[string]string{}
	for _, g := range all {
		states[g.Group] = g.State
	}
	for _, name := range req.Groups {
		state, ok := states[name]
		switch {
		case ok && (state == "Empty" || state == "Dead"):
			resp.Deleted = append(resp.Deleted, name)
		case ok:
			resp.Errors = append(resp.Errors, detailOf(kafkaproto.ErrNonEmptyGroup.With("delete group %s: its state is %s", name, state)))
		case req.IfExists:
			resp.Missing = append(resp.Missing, name)
		default:
			resp.Errors = append(resp.Errors, detailOf(kafkaproto.ErrGroupIDNotFound.With("delete group %s: not found or not authorized", name)))
		}
	}
	return resp, nil
}
