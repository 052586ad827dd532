package partition

// A leader that cannot get its claim stored must not stop serving acks=1, because there may be no controller for hours, or one of release
// 0.8.0. It notes the claim in its log directories instead. No election waits for such a claim. But it survives a restart, so the replica
// still reports the records that it has to truncate.

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/streambus/streambus/kafkaproto"
)

const (
	// noteClaims, in meta.properties, lists the partitions with such claims. The list must be exact: a replica that takes itself for a
	// former leader reports its routine truncation as a loss.
	noteClaims = "streambus.claims"
	// allClaims is what release 0.9.0 writes in place of more than 1,000 partitions.
	allClaims = "*"
)

// claimNote keeps that note equal to the partitions with claimState.noted.
type claimNote struct {
	m       *Manager
	atStart map[string]bool // the words of the note; never modified

	mu    sync.Mutex // acquired before Partition.mu, and held while the note is written
	exist bool       // a directory may have a note
}

func (n *claimNote) open(m *Manager) {
	n.m = m
	n.atStart = map[string]bool{}
	for _, d := range m.dirs {
		if d.Directory == nil {
			continue
		}
		for word := range strings.FieldsFuncSeq(d.Directory.Note(noteClaims), func(r rune) bool { return r == ',' }) {
			n.atStart[word] = true
			n.exist = true
		}
	}
}

func claimWord(id kafkaproto.TopicPartition) string {
	return id.Topic.String() + "-" + strconv.Itoa(int(id.Partition))
}

// hadAtStart reports whether the previous process has left a claim of the partition.
func (n *claimNote) hadAtStart(id kafkaproto.TopicPartition) bool {
	return len(n.atStart) > 0 && (n.atStart[allClaims] || n.atStart[claimWord(id)])
}

// update notes the claims of these leaders if they are still opening them, and lets them go ahead. It removes the claims that the controller
// has learned of. It returns the leaders whose claims it could not write, and whether a note remains.
func (n *claimNote) update(opening []*Partition) (failed []*Partition, remain bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	opening = slices.DeleteFunc(opening, func(p *Partition) bool { return !p.markClaimNoted() })
	if len(opening) == 0 && !n.exist {
		return nil, false
	}
	var words []string
	for _, p := range n.m.Partitions() {
		if p.claimNoted() {
			words = append(words, claimWord(p.id))
		}
	}
	text := strings.Join(words, ",")
	var err error
	unwritten := map[*Dir]bool{}
	for _, d := range n.m.dirs {
		if d.Failed() == nil && d.Directory != nil && d.Directory.Note(noteClaims) != text {
			writeErr := d.Directory.SetNote(noteClaims, text)
			unwritten[d] = writeErr != nil
			err = errors.Join(err, writeErr)
		}
	}
	n.m.reportRetry("note_claims", err)
	n.exist = text != "" || err != nil
	for _, p := range opening {
		if unwritten[p.Dir()] { // a start reads the notes of all directories, so one that is full delays only its own partitions
			failed = append(failed, p)
		} else {
			p.proceedWithNotedClaim()
		}
	}
	return failed, n.exist
}

// markClaimNoted reports whether the replica is a leader that waits for its claim.
func (p *Partition) markClaimNoted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	waits := p.claim.phase == claimOpening && !p.claim.proceeds
	p.claim.noted = p.claim.noted || waits
	return waits
}

func (p *Partition) claimNoted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.claim.noted
}

func (p *Partition) proceedWithNotedClaim() {
	p.mu.Lock()
	if p.claim.phase == claimOpening && p.claim.noted {
		p.claim.proceeds = true
	}
	p.unlockAndNotify(false)
}
