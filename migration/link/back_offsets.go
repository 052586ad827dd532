package link

// The link overwrites an offset at the source only if it has written that value itself, or if the source had it at the switch. Any other is the
// commit of a consumer that has stayed there. Kafka does not record who has committed, so each group has a record in marksTopic, which is
// stored before its offsets are written.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copyback"
)

const (
	groupKeyPrefix = "group/"
	// switchedOffsetsKey exists once the groups' records have the source's offsets at the switch. Until then, a group without a record
	// gets one from its current offsets.
	switchedOffsetsKey = "groups"
)

// groupRecord is stored as JSON. Fields may be added but never renamed.
type groupRecord struct {
	Offsets map[string]writtenOffset `json:"offsets"` // by topicPartition.String
	// Kept has the source's offsets that the return does not set, while renew deletes their group.
	Kept []offset `json:"kept,omitempty"`
	// MovedHere is set once the link has copied a commit that the group has made in this cluster since the switch.
	MovedHere bool `json:"moved_here,omitempty"`
}

type writtenOffset struct {
	Local int64   `json:"local"` // this cluster's offset, from which the last value is translated
	There []int64 `json:"there"` // the values that the link may overwrite
}

// recordOfSwitch returns the record for offsets that both clusters have.
func recordOfSwitch(offsets []offset) groupRecord {
	r := groupRecord{Offsets: map[string]writtenOffset{}}
	for _, o := range offsets {
		r.Offsets[o.String()] = writtenOffset{o.Offset, []int64{o.Offset}}
	}
	return r
}

func (r groupRecord) entry(group string, version int64) copyback.Entry {
	text, _ := json.Marshal(r) // no field can fail
	return copyback.Entry{Key: groupKeyPrefix + group, Version: version, Value: text}
}

// readGroupEntries returns the entries of groups, and whether the offsets of the switch are recorded.
func (s *source) readGroupEntries(ctx context.Context, groups []string) (_ []copyback.Entry, hasSwitch bool, _ error) {
	if marksTopicOf(s.Quorum.Image()) == nil {
		return make([]copyback.Entry, len(groups)), false, nil
	}
	keys := []string{switchedOffsetsKey}
	for _, group := range groups {
		keys = append(keys, groupKeyPrefix+group)
	}
	entries, err := copyback.Exchange(s.exchangeMarks).Read(ctx, keys)
	if err != nil {
		return nil, false, err
	}
	return entries[1:], entries[0].Value != nil, nil
}

// recordSwitchedOffsets stores the source's offsets, unless that has been done. Records that exist already stay.
func (s *source) recordSwitchedOffsets(ctx context.Context) error {
	_, hasSwitch, err := s.readGroupEntries(ctx, nil)
	if err != nil || hasSwitch {
		return err
	}
	groups, shares, err := s.groupReader().readGroups(ctx)
	if err == nil {
		err = s.createMarksTopic(ctx)
	}
	if err != nil {
		return err
	}
	maps.Copy(groups, shares)
	var entries []copyback.Entry
	for group, offsets := range groups {
		entries = append(entries, recordOfSwitch(offsets).entry(group, 0))
	}
	entries = append(entries, copyback.Entry{Key: switchedOffsetsKey, Value: json.RawMessage("{}")})
	return s.retry(ctx, settleTimeout, func() error {
		_, err := s.exchangeMarks(ctx, entries)
		return err
	})
}

// backGroup is a group whose offsets the link may set.
type backGroup struct {
	name   string
	stored copyback.Entry
	record groupRecord
	there  []offset
	wanted []offset // translated, and grouped by topic
}

// conflictError lists the groups whose offsets a link leaves alone, because their consumers have committed in its destination.
type conflictError struct {
	groups []string
	remedy string
}

func (e *conflictError) Error() string {
	return fmt.Sprintf("the link does not overwrite the offsets of %s, which consumers have committed %s", listOf(e.groups), e.remedy)
}

func conflictAtSource(groups []string) error {
	if len(groups) == 0 {
		return nil
	}
	return &conflictError{groups, "at the source since the switch: stop them there. Then delete each group in the cluster whose offsets you do not need"}
}

// planOwners finds the groups that have committed at the source. A return keeps their offsets, and objects if they have committed here too.
func (b *backRun) planOwners(ctx context.Context, p *backPlan) error {
	there, readErr := b.readSourceOffsets(ctx, p)
	local := p.local.groups()
	names := slices.Sorted(maps.Keys(local))
	entries, hasSwitch, err := b.readGroupEntries(ctx, names) // after the offsets, so they have every value that the link has written
	if err != nil {
		return p.omit(err)
	}
	var kept, disputed []string
	for i, name := range names {
		if readErr != nil && len(there[name]) == 0 { // they may be unreadable
			continue
		}
		g := &backGroup{name: name, stored: entries[i], record: recordOfSwitch(nil), there: there[name]}
		if g.stored.Value != nil {
			_ = json.Unmarshal(g.stored.Value, &g.record) // a malformed record lets the link overwrite nothing
		} else if !hasSwitch {
			g.record = recordOfSwitch(g.there)
		}
		switch movedThere, movedHere := g.translate(p, local[name]); {
		case !movedThere:
			p.groups = append(p.groups, g)
		case movedHere:
			disputed = append(disputed, name)
		default:
			kept = append(kept, name)
		}
	}
	p.noteLeftOffsets()
	p.conflicts = slices.Concat(kept, disputed)
	p.beforeReturn.object(conflictAtSource(disputed))
	if len(kept) > 0 {
		p.note("warning: these groups have committed only at the source since the switch, and keep their offsets there: %s", listOf(kept))
	}
	return p.omit(readErr)
}

// translate sets g.wanted, as far as the partitions' leaders have translated the offsets, and adds it to the record. It reports in which
// clusters consumers have committed since the switch.
func (g *backGroup) translate(p *backPlan, local []offset) (movedThere, movedHere bool) {
	there := byPartition(g.there)
	for _, o := range local {
		before := g.record.Offsets[o.String()]
		current, exists := there[o.topicPartition]
		movedThere = movedThere || (exists && !slices.Contains(before.There, current.Offset))
		g.record.MovedHere = g.record.MovedHere || len(before.There) == 0 || before.Local != o.Offset
		part := p.partition(o.topicPartition)
		if part.positions == nil || !part.listed {
			continue
		}
		next := writtenOffset{Local: o.Offset, There: before.There}
		o.Offset = part.translate(o.Offset)
		o.Epoch = -1 // this cluster's leader epochs mean nothing there
		if n := len(before.There); n == 0 || before.There[n-1] != o.Offset {
			// The source has its current value, or gets the last one late, or gets the new one.
			next.There = slices.Concat(before.There[max(0, n-1):], []int64{o.Offset})
			if exists && !slices.Contains(next.There, current.Offset) {
				next.There = slices.Insert(next.There, 0, current.Offset)
			}
		}
		g.record.Offsets[o.String()] = next
		g.wanted = append(g.wanted, o)
	}
	return movedThere, g.record.MovedHere
}

func byPartition(offsets []offset) map[topicPartition]offset {
	all := make(map[topicPartition]offset, len(offsets))
	for _, o := range offsets {
		all[o.topicPartition] = o
	}
	return all
}

// without returns the offsets of the partitions that the others lack.
func without(offsets, others []offset) []offset {
	has := byPartition(others)
	return slices.DeleteFunc(slices.Clone(offsets), func(o offset) bool {
		_, found := has[o.topicPartition]
		return found
	})
}

func hasAll(there, wanted []offset) bool {
	has := byPartition(there)
	return !slices.ContainsFunc(wanted, func(o offset) bool { return has[o.topicPartition] != o })
}

// setOffsets sets the groups' offsets. With a partial plan, it writes only those that are translated, and differ. Otherwise it commits all
// of them again, so that the source's retention begins again, and reads them back.
func (b *backRun) setOffsets(ctx context.Context, p *backPlan) error {
	var entries []copyback.Entry
	local := p.local.groups()
	for _, g := range p.groups {
		if !p.partial && len(g.wanted) < len(local[g.name]) {
			return fmt.Errorf("the offsets of group %s are not translated yet", g.name)
		}
		g.record.Kept = without(without(g.record.Kept, g.there), g.wanted) // which an interrupted renewal has deleted
		if !p.partial && p.aging[g.name] {
			g.record.Kept = append(g.record.Kept, without(g.there, g.wanted)...)
		}
		if next := g.record.entry(g.name, g.stored.Version); !bytes.Equal(next.Value, g.stored.Value) {
			entries = append(entries, next)
		}
	}
	results, err := b.exchangeMarks(ctx, entries)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(results, copyback.Entry.IsConflict) {
		return p.tolerate(errors.New("another broker is setting the groups' offsets"))
	}
	err = forEach(p.groups, func(g *backGroup) error { return b.writeGroup(ctx, p, g) })
	if err != nil || p.partial {
		return err
	}
	there, err := b.readSourceOffsets(ctx, p)
	for _, g := range p.groups {
		if err == nil && !hasAll(there[g.name], g.wanted) {
			return fmt.Errorf("the source does not return the offsets that were set for %s", g.name)
		}
	}
	return err
}

func (b *backRun) writeGroup(ctx context.Context, p *backPlan, g *backGroup) error {
	offsets := slices.Concat(g.wanted, g.record.Kept)
	isShare := len(p.local.shares[g.name]) > 0
	switch {
	case (p.partial || isShare) && hasAll(g.there, offsets):
		return nil
	case b.isOutdated(): // a later run may have set newer offsets
		return p.tolerate(kafkaproto.ErrInvalidUpdateVersion)
	}
	commit := b.commit
	if isShare {
		commit = b.alterShareOffsets
	}
	write := func() error { return b.writeOffsets(ctx, p, commit, g.name, offsets) }
	err := write() // before a renewal, this shows that the link may restore all offsets
	if err != nil || p.partial || !p.aging[g.name] {
		return err
	}
	return b.renew(ctx, g.name, write)
}

// commitFunc is backRun.commit or backRun.alterShareOffsets.
type commitFunc func(ctx context.Context, p *backPlan, group string, offsets []offset) (codes []int16, _ error)

func (b *backRun) writeOffsets(ctx context.Context, p *backPlan, commit commitFunc, group string, offsets []offset) error {
	codes, err := commit(ctx, p, group, offsets)
	for _, code := range sortedSet(codes) {
		err = errors.Join(err, b.rejection(code, nil, "Read", "--group "+group))
	}
	return err
}

// renew replaces an empty classic group by one that has never had members. Kafka expires the offsets of the former by the time at which its
// last member left, whatever is committed later (ClassicGroup.offsetExpirationCondition), and those of the latter by their commits.
func (b *backRun) renew(ctx context.Context, group string, write func() error) error {
	resp, err := (&kmsg.DeleteGroupsRequest{Groups: []string{group}}).RequestWith(ctx, b.source)
	if err != nil {
		return err
	}
	for _, g := range resp.Groups {
		if g.ErrorCode != kafkaproto.ErrGroupIDNotFound.Num {
			err = errors.Join(err, b.rejection(g.ErrorCode, nil, "Delete", "--group "+group))
		}
	}
	if err != nil {
		return err
	}
	return write()
}

// readSourceOffsets returns the source's offsets of the groups that go back. After an error the result is partial.
func (b *backRun) readSourceOffsets(ctx context.Context, p *backPlan) (map[string][]offset, error) {
	there, consumersErr := b.groupReader().readOffsets(ctx, slices.Collect(maps.Keys(p.local.consumers)))
	shares, sharesErr := b.groupReader().readShareOffsets(ctx, slices.Collect(maps.Keys(p.local.shares)))
	maps.Copy(there, shares)
	return there, errors.Join(consumersErr, sharesErr)
}
