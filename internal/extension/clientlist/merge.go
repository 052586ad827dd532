package clientlist

import (
	"cmp"
	"math"
	"slices"
)

const (
	// MaxErrors limits the errors of a client, and MaxLabels its software names and its listeners.
	MaxErrors = 5
	MaxLabels = 4
	// maxListedTopics limits the size of a list whose clients use many topics.
	maxListedTopics = 20_000
)

// Merge adds up the entries that belong to the same client, or as requested to the same host or principal, and returns the first ones in the
// requested order. It takes over the entries' slices.
func Merge(r *Request, entries []Client) (merged []Client, truncated bool) {
	type key struct {
		id, host, principal string
		otherIDs            bool
	}
	sums := make(map[key]*Client, len(entries))
	sorted := make([]*Client, 0, len(entries))
	for i := range entries {
		c := &entries[i]
		if r.ByHost {
			c.ID, c.Principal, c.OtherIDs = "", "", false
		} else if r.ByPrincipal {
			c.ID, c.Host, c.OtherIDs = "", "", false
		}
		k := key{c.ID, c.Host, c.Principal, c.OtherIDs}
		if sum := sums[k]; sum != nil {
			sum.add(c)
			continue
		}
		sums[k] = c
		sorted = append(sorted, c)
	}
	for _, c := range sorted {
		c.compact()
	}
	slices.SortFunc(sorted, func(a, b *Client) int { return compare(r.Order, a, b) })
	merged = make([]Client, 0, min(len(sorted), cmp.Or(r.Limit, MaxClients)))
	for topics := 0; len(merged) < cap(merged) && topics < maxListedTopics; {
		c := sorted[len(merged)]
		merged = append(merged, *c)
		topics += len(c.Writes) + len(c.Reads)
	}
	return merged, len(merged) < len(sorted)
}

// add leaves duplicates in the lists, which compact removes.
func (c *Client) add(other *Client) {
	c.Software = append(c.Software, other.Software...)
	c.Listeners = append(c.Listeners, other.Listeners...)
	c.Nodes = append(c.Nodes, other.Nodes...)
	c.Connections += other.Connections
	c.ConnectionRate += other.ConnectionRate
	c.RequestRate += other.RequestRate
	c.WriteByteRate += other.WriteByteRate
	c.ReadByteRate += other.ReadByteRate
	c.ThrottleMs += other.ThrottleMs
	c.IdleMs = min(c.IdleMs, other.IdleMs)
	c.Writes = append(c.Writes, other.Writes...)
	c.Reads = append(c.Reads, other.Reads...)
	c.TopicsTruncated = c.TopicsTruncated || other.TopicsTruncated
	c.Errors = append(c.Errors, other.Errors...)
}

// compact merges and sorts the elements of the lists. It leaves none of them nil, so that JSON has arrays.
func (c *Client) compact() {
	c.Software = distinct(c.Software)
	c.Software = c.Software[:min(len(c.Software), MaxLabels)]
	c.Listeners = distinct(c.Listeners)
	c.Nodes = distinct(c.Nodes)
	c.ConnectionRate = rounded(c.ConnectionRate)
	c.RequestRate = rounded(c.RequestRate)
	c.Writes = compactTopics(c.Writes)
	c.Reads = compactTopics(c.Reads)
	c.Errors = compactErrors(c.Errors)
}

func distinct[T cmp.Ordered](list []T) []T {
	if list == nil {
		return []T{}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func rounded(rate float64) float64 { return math.Round(rate*1000) / 1000 }

// compactTopics returns one entry for each topic, the busiest first.
func compactTopics(list []Topic) []Topic {
	if list == nil {
		return []Topic{}
	}
	slices.SortFunc(list, func(a, b Topic) int { return cmp.Compare(a.Topic, b.Topic) })
	sums := list[:0]
	for _, t := range list {
		if len(sums) == 0 || sums[len(sums)-1].Topic != t.Topic {
			sums = append(sums, t)
			continue
		}
		sum := &sums[len(sums)-1]
		sum.ByteRate += t.ByteRate
		sum.Bytes += t.Bytes
		sum.IdleMs = min(sum.IdleMs, t.IdleMs)
		sum.RecordRate += t.RecordRate
		sum.Records += t.Records
		sum.Batches += t.Batches
		sum.Acks = append(sum.Acks, t.Acks...)
		sum.Codecs = append(sum.Codecs, t.Codecs...)
	}
	for i := range sums {
		t := &sums[i]
		t.RecordRate = rounded(t.RecordRate)
		t.Acks = distinct(t.Acks)
		t.Codecs = distinct(t.Codecs)
		if t.Batches > 0 {
			t.BatchBytes = t.Bytes / t.Batches
		}
	}
	slices.SortStableFunc(sums, func(a, b Topic) int {
		return cmp.Or(cmp.Compare(b.ByteRate, a.ByteRate), cmp.Compare(b.Bytes, a.Bytes))
	})
	return sums
}

// compactErrors returns the latest kinds of errors.
func compactErrors(list []Error) []Error {
	slices.SortStableFunc(list, func(a, b Error) int { return cmp.Compare(a.AgeMs, b.AgeMs) })
	sums := []Error{}
	for _, e := range list {
		i := slices.IndexFunc(sums, func(sum Error) bool { return sum.SameKind(&e) })
		if i >= 0 {
			sums[i].Count += e.Count
		} else if len(sums) < MaxErrors {
			sums = append(sums, e)
		}
	}
	return sums
}

func compare(order string, a, b *Client) int {
	first := 0
	switch order {
	case "requests":
		first = cmp.Compare(b.RequestRate, a.RequestRate)
	case "connections":
		first = cmp.Compare(b.recentConnections(), a.recentConnections())
	case "errors":
		first = cmp.Compare(a.errorAge(), b.errorAge())
	case "id":
		first = compareNames(a, b)
	}
	first = cmp.Or(first, cmp.Compare(b.WriteByteRate+b.ReadByteRate, a.WriteByteRate+a.ReadByteRate), cmp.Compare(b.RequestRate, a.RequestRate))
	if first != 0 {
		return first
	}
	return compareNames(a, b)
}

func compareNames(a, b *Client) int {
	return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Principal, b.Principal))
}

// recentConnections ranks a client that reconnects all the time beside one that keeps many connections open.
func (c *Client) recentConnections() float64 { return float64(c.Connections) + c.ConnectionRate }

func (c *Client) errorAge() int64 {
	if len(c.Errors) == 0 {
		return math.MaxInt64
	}
	return c.Errors[0].AgeMs
}
