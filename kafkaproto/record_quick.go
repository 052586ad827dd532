package kafkaproto

// quickRun is what quickRecords has walked over.
type quickRun struct {
	records  int32
	size     int   // bytes
	least    int64 // timestamp delta
	greatest int64
	nullKey  bool // of any
}

// quickRecords walks from the start of p over what nearly every record looks like: no headers, no length or delta of more
// than two bytes, and the offset delta that is due, which is first for the first of them. It ends before a record of
// another kind, a malformed one too, which parseRecord then judges, and at offset delta end. In one loop, and with
// numbers compared rather than decoded, it takes a fifth of parseRecord's time, which counts once per record produced.
func quickRecords(p []byte, first, end int32) quickRun {
	// In variables, for a structure of five would lie in memory.
	least, greatest, nullKey, size := int64(1<<14), int64(-1<<14), false, 0
	next := first
	for ; next < end; next++ {
		q := p[size:]
		if len(q) < 16 { // of which the first four numbers take at most nine
			break
		}
		length, i := uint(q[0]), uint(1)
		if length >= 0x80 {
			length, i = length&0x7f|uint(q[1])<<7, 2
		}
		// An odd number is a negative one, and one of three bytes is too large to be looked at here.
		stop := i + length>>1
		if length&1 != 0 || length >= 1<<14 || length < 2*(minRecordLen-1) || stop > uint(len(q)) {
			break
		}
		i++ // behind the attributes
		ts := uint(q[i])
		if i++; ts >= 0x80 {
			ts = ts&0x7f | uint(q[i])<<7
			i++
		}
		due := uint(uint32(next)) << 1
		got := uint(q[i])
		if i++; got >= 0x80 {
			got = got&0x7f | uint(q[i])<<7
			i++
		}
		if ts >= 1<<14 || got != due || got >= 1<<14 {
			break
		}
		key := uint(q[i])
		if i++; key != nullLength {
			if key >= 0x80 {
				key = key&0x7f | uint(q[i])<<7
				i++
			}
			if i += key >> 1; key&1 != 0 || key >= 1<<14 || i+2 > stop {
				break
			}
		}
		value := uint(q[i])
		if i++; value != nullLength {
			if value >= 0x80 {
				value = value&0x7f | uint(q[i])<<7
				i++
			}
			if value&1 != 0 || value >= 1<<14 {
				break
			}
			i += value >> 1
		}
		// What is left must be the header count: one byte, zero.
		if i+1 != stop || q[i] != 0 {
			break
		}
		delta := int64(ts>>1) ^ -int64(ts&1)
		least, greatest = min(least, delta), max(greatest, delta)
		nullKey = nullKey || key == nullLength
		size += int(stop)
	}
	return quickRun{records: next - first, size: size, least: least, greatest: greatest, nullKey: nullKey}
}

// maxQuickRecord is the largest record length that quickRecords accepts: the most that a varint of two bytes holds.
const maxQuickRecord = 1<<13 - 1

// nullLength is -1 as a varint.
const nullLength = 1
