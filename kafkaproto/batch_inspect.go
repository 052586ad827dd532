package kafkaproto

// RecordInspector judges the contents of records during Batch.Validate, so that a batch is decompressed only once.
type RecordInspector interface {
	// InspectRecord returns the reason to reject a record, or "". The arguments are valid until it returns.
	InspectRecord(key, value []byte, headers RawHeaders) string
}

// RawHeaders are a record's encoded headers, without their count.
type RawHeaders []byte

// Last returns the value of the last header with a key. It is nil if there is none, or if the value is null.
func (h RawHeaders) Last(key string) (value []byte) {
	for i := 0; i < len(h); {
		var k, v []byte
		k, i = nullableBytesAt(h, i)
		v, i = nullableBytesAt(h, i)
		if string(k) == key {
			value = v
		}
	}
	return value
}

func (c *recordCheck) inspect(i int32, raw *rawRecord) {
	if reason := c.opts.Inspector.InspectRecord(raw.key, raw.value, raw.headers); reason != "" {
		c.refuse(ErrInvalidRecord, i, reason)
	}
}

// inspectPlain walks an uncompressed batch that is known to be well-formed, which takes a fraction of parseRecord's time.
func (c *recordCheck) inspectPlain(b Batch) {
	p := b.RecordBytes()
	inspector := c.opts.Inspector
	for n, at := int32(0), 0; at < len(p); n++ {
		length, i := checkedVarint(p, at)
		at = i + length
		i = skipVarint(p, skipVarint(p, i+1)) // attributes, timestamp delta, offset delta
		var key, value []byte
		if length, i = checkedVarint(p, i); length >= 0 {
			key = p[i : i+length]
			i += length
		}
		if length, i = checkedVarint(p, i); length >= 0 {
			value = p[i : i+length]
			i += length
		}
		if reason := inspector.InspectRecord(key, value, p[skipVarint(p, i):at]); reason != "" {
			c.refuse(ErrInvalidRecord, n, reason)
		}
	}
}

// checkedVarint is varintAt for bytes that have been checked. It is small enough to be inlined.
func checkedVarint(p []byte, i int) (value, next int) {
	u := uint(p[i] & 0x7f)
	for shift := uint(7); p[i] >= 0x80; shift += 7 {
		i++
		u |= uint(p[i]&0x7f) << (shift & 63)
	}
	return int(u>>1) ^ -int(u&1), i + 1
}

func skipVarint(p []byte, i int) int {
	for p[i] >= 0x80 {
		i++
	}
	return i + 1
}
