package rest

// Confluent's Java client up to 6.1.1 fails on a response field that it does not know. It names no version, so it is recognized by what
// later versions add to their requests:
//
//	normalize                            on registrations and look-ups, from 7.0.1 on
//	subject                              on the reads by id of serializers, from 7.0 on
//	Confluent-Accept-Unknown-Properties  on all requests, from 8.1.1 on and in the later patch releases of 7.9 and 8.0
//
// Reads of a subject's version look the same up to 8.1.0. They keep the metadata and the rules, because a client that misses a rule would
// write a field that must be encrypted as plain text.

import (
	"strings"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/internal/schema/formats"
)

// isLegacyClient reports whether the request may be from a client that rejects unknown fields.
func (c *call) isLegacyClient() bool {
	h := c.request.Header
	if !c.o.LegacyResponses || !strings.HasPrefix(h.Get("User-Agent"), "Java/") || !strings.HasPrefix(h.Get("Content-Type"), mediaType) {
		return false
	}
	return h.Get("Confluent-Accept-Unknown-Properties") == "" && !c.query.Has("normalize") && !c.query.Has("subject") && !c.query.Has("format")
}

// legacyEntity has the fields of the responses of Confluent's registry 7.
type legacyEntity struct {
	Subject state.Subject `json:"subject,omitempty"`
	Version int32         `json:"version,omitempty"`
	ID      state.ID      `json:"id,omitempty"`
	*state.Content
	MaxID state.ID `json:"maxId,omitempty"`
}

// render returns an entity in the form that the caller can read.
func (c *call) render(e *entity) any {
	if !c.isLegacyClient() {
		return e
	}
	content := e.Content
	if content.Type == formats.Avro { // clients before 5.5 know no other type, and no such field
		content.Type = ""
	}
	switch c.access.api {
	case "POST /subjects/{subject}/versions":
		return legacyEntity{ID: e.ID}
	case "GET /schemas/ids/{id}":
		return legacyEntity{Content: &content, MaxID: e.MaxID}
	case "GET /schemas/guids/{guid}", "GET /subjects/{subject}/metadata": // only later clients have these
		return e
	}
	return legacyEntity{Subject: e.Subject, Version: e.Version, ID: e.ID, Content: &content}
}
