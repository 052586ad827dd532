package proxy

// A client of Confluent's proxy commits the offset of its last processed record, and one of Strimzi's bridge that of the next record. The
// two requests are the same. Taking a bridge's for Confluent's skips a record, whereas the opposite repeats one, and only until the next
// automatic commit. An offset is therefore stored as it is unless something shows that the client is Confluent's.

import "github.com/streambus/streambus/admin/internal/delivery"

// dialect is the server that a client was written for.
type dialect uint8

const (
	unknownDialect dialect = iota // implies auto-commit, because the two servers name that setting differently
	confluentDialect
	strimziDialect
)

// dialect returns the server that alone accepts these settings.
func (b *createBody) dialect(f format) dialect {
	switch {
	case b.EnableAutoCommit != nil:
		return strimziDialect
	case b.AutoCommit != nil, b.ID != "", b.MinBytesAlias != nil, b.TimeoutAlias != nil, schemaTypes[f] != "":
		return confluentDialect
	}
	return unknownDialect
}

// newestRecord is the last record of a partition that a client has received.
type newestRecord struct {
	offset          int64
	partlyCommitted bool // the client has since committed another offset of the partition
}

// isProcessed reports whether the offset in a commit is that of a processed record. If the settings do not tell, that holds for the newest
// record, unless the client has committed a part of its response, or has ever committed an offset beyond the newest record.
func (c *consumer) isProcessed(p delivery.TopicPartition, offset int64) bool {
	if c.settings.dialect != unknownDialect {
		return c.settings.dialect == confluentDialect
	}
	newest, received := c.reading.newest[p]
	if !received || offset < 0 {
		return offset < 0
	}
	c.commitsNext = c.commitsNext || offset > newest.offset
	if offset != newest.offset {
		c.reading.newest[p] = newestRecord{offset: newest.offset, partlyCommitted: true}
	}
	return offset == newest.offset && !newest.partlyCommitted && !c.commitsNext
}
