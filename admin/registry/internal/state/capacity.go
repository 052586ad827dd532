package state

// Stored data is limited by its size in memory. Decoded metadata can be ten times as large as its JSON.

// The estimated bytes of each element, apart from its text.
const (
	mapOverhead   = 384
	entryOverhead = 112
	itemOverhead  = 40
	ruleOverhead  = 384
)

// maxRecordBytes bounds a record, whatever the configured limits are.
const maxRecordBytes = 8 << 20

func overheadOf[M ~map[string]V, V any](m M) int {
	if m == nil {
		return 0
	}
	return mapOverhead + entryOverhead*len(m)
}

func (m *Metadata) overhead() int {
	if m == nil {
		return 0
	}
	n := overheadOf(m.Tags) + overheadOf(m.Properties) + itemOverhead*len(m.Sensitive)
	for _, tags := range m.Tags {
		n += itemOverhead * len(tags)
	}
	return n
}

func (s *RuleSet) overhead() (n int) {
	for _, r := range s.rules() {
		n += ruleOverhead + overheadOf(r.Params) + itemOverhead*len(r.Tags)
	}
	return n
}

func (c *Content) overhead() int { return c.Metadata.overhead() + c.RuleSet.overhead() }

func (c *Config) overhead() int {
	return c.DefaultMetadata.overhead() + c.OverrideMetadata.overhead() + c.DefaultRuleSet.overhead() + c.OverrideRuleSet.overhead()
}

func (f Fields) size() int {
	n := overheadOf(f)
	for _, value := range f {
		n += len(value)
	}
	return n
}

// checkSchemaBytes limits a new schema together with what it carries and inherits.
func (l Limits) checkSchemaBytes(c *Content) error {
	n := c.overhead()
	if n > 0 {
		n += len(encode(c.Metadata)) + len(encode(c.RuleSet))
	}
	for _, r := range c.References {
		n += len(r.Name) + len(r.Subject)
	}
	if n == 0 {
		return nil // the parser has checked the text
	}
	return l.checkItemBytes("schema", len(c.Text)+n)
}

func (l Limits) checkItemBytes(item string, n int) error {
	if limit := l.Schema.Bytes; n > limit {
		return TooLarge.With("The %s takes %d bytes with its decoded metadata and rules, but schema.registry.max.schema.bytes is %d.", item, n, limit)
	}
	return nil
}

// Bytes returns the size that Limits.TotalBytes applies to.
func (m *Image) Bytes() int64 { return m.index.bytes + m.settings.bytes }

// checkCapacity checks a record that adds a number of bytes to the image.
func (v View) checkCapacity(r Record, added int64) error {
	if len(r.Value) > maxRecordBytes {
		return TooLarge.With("A schema or config with its metadata and rules is limited to %d bytes.", maxRecordBytes)
	}
	if limit := v.Parser.limits.TotalBytes; v.Bytes()+added > limit {
		return TooLarge.With("The registry is full: delete schemas permanently, or raise schema.registry.max.total.bytes from %d.", limit)
	}
	return nil
}
