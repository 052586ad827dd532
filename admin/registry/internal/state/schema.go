package state

import (
	"crypto/md5"
	"encoding/binary"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"uuid"

	"github.com/streambus/streambus/internal/schema/formats"
)

// Content is everything that identifies a schema.
type Content struct {
	Type       formats.Type        `json:"schemaType,omitempty"`
	References []formats.Reference `json:"references,omitempty"`
	Metadata   *Metadata           `json:"metadata,omitempty"`
	RuleSet    *RuleSet            `json:"ruleSet,omitempty"`
	Text       string              `json:"schema"`
}

// ID identifies a schema within a context.
type ID int32

// Schema is stored content. All versions with its id share it.
type Schema struct {
	Content
	Context Context
	ID      ID
	GUID    GUID

	size     int                     // in memory
	contract digest                  // Content.contractDigest
	summary  atomic.Pointer[summary] // computed on first use, so that replay never parses
	verdict  atomic.Pointer[verdict] // set by CheckSchemas
}

func (c *Content) equal(other *Content) bool {
	return c.Type == other.Type && c.Text == other.Text && slices.Equal(c.References, other.References) && c.sameContract(other)
}

// GUID identifies content in any registry.
type GUID [md5.Size]byte

// ParseGUID reads the form of a UUID.
func ParseGUID(text string) (GUID, bool) {
	id, err := uuid.Parse(strings.ReplaceAll(text, "-", ""))
	return GUID(id), err == nil
}

func (g GUID) String() string { return uuid.UUID(g).String() }

// guid hashes what Confluent's registry hashes, because records carry the result. MD5 is never trusted to prove equality.
func (c *Content) guid() GUID {
	h := md5.New()
	writeStrings(h, c.Text)
	for _, r := range c.References {
		writeStrings(h, r.Name, r.Subject)
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(r.Version)))
	}
	c.Metadata.hash(h)
	c.RuleSet.hash(h)
	return GUID(h.Sum(nil))
}

func writeStrings(hash io.Writer, list ...string) {
	for _, s := range list {
		_, _ = io.WriteString(hash, s)
	}
}
