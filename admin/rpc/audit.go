package rpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect/v2"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/kafkaproto"
)

const (
	newestFirst   = "-time"
	maxAuditWords = 32
)

var auditColumns = map[string]func(**v1.AuditEvent) column{"time": func(e **v1.AuditEvent) column { return number((*e).Time.AsTime().UnixNano()) }}

// auditName returns a unique sort key for an event. Among a node's events with the same timestamp, the latest sorts first.
func auditName(e **v1.AuditEvent) string {
	return fmt.Sprintf("%d/%016x", (*e).Node, ^uint64((*e).Position))
}

// ListAuditEvents implements v1.TelemetryServiceHandler.
func (t telemetryService) ListAuditEvents(ctx context.Context, req *v1.ListAuditEventsRequest) (*v1.ListAuditEventsResponse, error) {
	own := func() (*v1.ListAuditEventsResponse, error) { return t.localAudit(ctx, req, time.Now()) }
	if isNode(ctx) {
		return own()
	}
	if err := authorizeOnCluster(ctx, "DESCRIBE", "the audit log"); err != nil {
		return nil, err
	}
	if _, err := auditSelectionOf(req, time.Now()); err != nil {
		return nil, err
	}
	responses, errs := queryNodes(ctx, t.s, nodeTimeout, own, func(ctx context.Context, c *connect.Client) (*v1.ListAuditEventsResponse, error) {
		return v1.NewTelemetryServiceClient(c).ListAuditEvents(ctx, req)
	})
	if len(responses) == 0 {
		return nil, errors.Join(errs...)
	}
	var found []*v1.AuditEvent
	for _, a := range responses {
		found = append(found, a.response.Events...)
	}
	list, next, err := pageOf(req, newestFirst, found, auditName, auditColumns)
	if err != nil {
		return nil, err
	}
	return &v1.ListAuditEventsResponse{Events: list, NextPageToken: next, Errors: errorsOf(errors.Join(errs...))}, nil
}

// localAudit returns this node's events for a page, plus one, so that the merging node can detect whether there is a next page.
func (t telemetryService) localAudit(ctx context.Context, req *v1.ListAuditEventsRequest, now time.Time) (*v1.ListAuditEventsResponse, error) {
	s, err := auditSelectionOf(req, now)
	if err != nil {
		return nil, err
	}
	if t.s.o.AuditLog == nil {
		return nil, kafkaproto.ErrResourceNotFound.With("the audit log is disabled: set audit.file")
	}
	resp := &v1.ListAuditEventsResponse{}
	wanted := func(line []byte) bool { return ctx.Err() != nil || s.mayMatch(line) } // only a wanted line can end the search
	err = t.s.o.AuditLog(wanted, func(e *v1.AuditEvent) bool {
		e.Node = t.s.o.NodeID
		if at := e.Time.AsTime(); at.Before(s.from) || ctx.Err() != nil {
			return false
		}
		if s.matches(e) {
			resp.Events = append(resp.Events, e)
		}
		return len(resp.Events) <= s.size
	})
	return resp, cmp.Or(ctx.Err(), err)
}

// auditSelection is the event filter of a request.
type auditSelection struct {
	words    []string // in lower case
	events   []string
	from, to time.Time // zero: any
	after    *pageToken
	size     int
	// The words and events as they are encoded in a line of the file.
	wordsInLine, eventsInLine [][]byte
}

func auditSelectionOf(req *v1.ListAuditEventsRequest, now time.Time) (s auditSelection, err error) {
	s.words = strings.Fields(strings.ToLower(req.Filter))
	s.events = distinct(slices.Clone(req.Events))
	s.size = cmp.Or(int(req.PageSize), defaultPage)
	if len(s.words) > maxAuditWords {
		return s, invalid("filter: more than %d words", maxAuditWords)
	}
	for _, kind := range s.events {
		if allowed := []string{"login", "login.failed", "denied", "changed", "validated", "omitted"}; !slices.Contains(allowed, kind) {
			return s, invalid("events: unknown type %.40q (allowed: %s)", kind, strings.Join(allowed, ", "))
		}
		s.eventsInLine = append(s.eventsInLine, []byte(`"event":"`+kind+`"`))
	}
	for _, word := range s.words {
		quoted, _ := json.Marshal(word)
		s.wordsInLine = append(s.wordsInLine, quoted[1:len(quoted)-1])
	}
	if s.size < 1 || s.size > maxPageSize {
		return s, invalid("pageSize %d is not between 1 and %d", req.PageSize, maxPageSize)
	}
	if req.From != "" {
		s.from, err = operations.ParseTime(req.From, now.UTC())
		if err != nil {
			return s, invalid("from: %w", err)
		}
	}
	if req.To != "" {
		s.to, err = operations.ParseTime(req.To, now.UTC())
		if err != nil {
			return s, invalid("to: %w", err)
		}
	}
	if req.PageToken != "" {
		token, err := parseToken(req.PageToken, queryHash(req))
		if err != nil {
			return s, err
		}
		s.after = &token
	}
	return s, nil
}

// mayMatch reports whether a line of the file is worth decoding.
func (s *auditSelection) mayMatch(line []byte) bool {
	if len(s.eventsInLine) > 0 && !slices.ContainsFunc(s.eventsInLine, func(event []byte) bool { return bytes.Contains(line, event) }) {
		return false
	}
	if len(s.wordsInLine) == 0 {
		return true
	}
	line = bytes.ToLower(line)
	return !slices.ContainsFunc(s.wordsInLine, func(word []byte) bool { return !bytes.Contains(line, word) })
}

func (s *auditSelection) matches(e *v1.AuditEvent) bool {
	at := e.Time.AsTime()
	if len(s.events) > 0 && !slices.Contains(s.events, e.Event) || !s.to.IsZero() && !at.Before(s.to) {
		return false
	}
	if s.after != nil && cmp.Or(cmp.Compare(s.after.Last.Number, at.UnixNano()), cmp.Compare(auditName(&e), s.after.Name)) <= 0 {
		return false
	}
	fields := []string{
		e.Event, e.GetPrincipal(), e.GetHost(), e.GetListener(), e.GetClient(), e.GetApi(), e.GetOperation(), e.GetResource(), e.GetCode(), e.GetReason(),
		e.GetUser(), e.GetDetail(), e.GetGroups(),
	}
	return !slices.ContainsFunc(s.words, func(word string) bool {
		return !slices.ContainsFunc(fields, func(field string) bool { return hasText(field, word) })
	})
}
