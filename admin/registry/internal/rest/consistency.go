package rest

import (
	"context"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/internal/plans"
	"github.com/streambus/streambus/admin/registry/internal/state"
)

const (
	// requestTimeout outlasts the failover from an unresponsive leader with the default broker.session.timeout.ms.
	requestTimeout = 15 * time.Second
	// fallbackDelay is how long a request that the cached image can answer waits for the leader.
	fallbackDelay = time.Second
)

type query func(*call, state.View) (any, error)

func (c *call) view(ctx context.Context, image *state.Image) state.View {
	c.access.denial = nil
	return state.View{Image: image, Parser: c.o.Store.Parser(), Access: &c.access, Ctx: ctx}
}

// cached returns a view that may lag. Only positive answers may be taken from it.
func (c *call) cached() state.View { return c.view(c.request.Context(), c.o.Store.Cached()) }

// current answers from an image with all acknowledged changes, or fails.
func current(q query) endpoint {
	return func(c *call) (any, error) {
		ctx, cancel := context.WithTimeout(c.request.Context(), requestTimeout)
		defer cancel()
		image, err := c.o.Store.Current(ctx)
		if err != nil {
			return nil, err
		}
		return q(c, c.view(ctx, image))
	}
}

// recent returns the current view if the leader responds quickly, and otherwise the cached one.
func (c *call) recent() (v state.View, isCurrent bool) {
	ctx, cancel := context.WithTimeout(c.request.Context(), fallbackDelay)
	defer cancel()
	_, err := c.o.Store.Current(ctx)
	return c.cached(), err == nil
}

// available is current for answers that only a deletion changes. They keep serializers working while the topic has no leader.
func (c *call) available(q query) (any, error) {
	v, isCurrent := c.recent()
	if body, err := q(c, v); err == nil || isCurrent {
		return body, err
	}
	return current(q)(c)
}

// change is a decision, with its response and its description for the audit log.
type change struct {
	records []state.Record
	body    any
	subject state.Subject
	detail  string
}

// commit applies a change, and audits it unless it was redundant or denied.
func (c *call) commit(decide func(state.View) (change, error)) (any, error) {
	if plans.IsDryRun(c.request.Context()) {
		return current(func(_ *call, v state.View) (any, error) {
			planned, err := decide(v)
			return planned.body, err
		})(c)
	}
	ctx, cancel := context.WithTimeout(c.request.Context(), requestTimeout)
	defer cancel()
	update := c.o.Store.Update
	if c.version == state.Latest {
		update = c.o.Store.UpdateOnce
	}
	last := change{subject: c.subject}
	attempted := false
	err := update(ctx, func(image *state.Image) (_ []state.Record, err error) {
		v := c.view(ctx, image)
		v.Repeated = attempted
		last, err = decide(v)
		attempted = attempted || len(last.records) > 0
		return last.records, err
	})
	if attempted || err != nil && c.access.denial == nil {
		c.access.auditChange("SUBJECT:"+string(last.subject), last.detail, err)
	}
	if attempted && strings.HasPrefix(c.access.api, "DELETE /subjects/") {
		c.access.logDeletion(c.o.Store.Logger(), last.subject, c.request.URL.RequestURI(), err)
	}
	return last.body, err
}
