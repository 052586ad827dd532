package proxy

// A client of Confluent's proxy commits the offset of its last processed record, and one of Strimzi's bridge that of the next record. The
// two requests are the same. Taking a bridge's for Confluent's skips a record, whereas the opposite repeats one, and only until the next
// automatic commit. An offset is therefore stored as it is unless the settings are Confluent's.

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

// isProcessed reports whether the offset in a commit is known to be that of a processed record. Only Confluent's proxy accepts -1.
func (d dialect) isProcessed(offset int64) bool {
	if d == unknownDialect {
		return offset < 0
	}
	return d == confluentDialect
}
