// Package brokerepoch records in a log directory in which broker epoch it last served, so that a start can tell a clean shutdown, a crash and
// an old snapshot apart. The node and the simulator share it, so that the simulator's crashes between the steps of a start test this code.
//
// A start calls CompleteRegistration, reads Epoch, calls ContinueLineage and StoreIncarnation, registers, and calls StoreEpoch. A failed write is safe: the old
// note only makes the controller distrust the next start.
package brokerepoch

import (
	"encoding/hex"
	"strconv"
	"strings"
)

// noteEpoch, in the meta.properties of every directory, is the broker epoch in which the directory last served. A clean shutdown
// appends cleanShutdownSuffix. A snapshot therefore has an older epoch than the broker's registration, or lacks the suffix.
const (
	noteEpoch           = "streambus.broker.epoch"
	cleanShutdownSuffix = " stopped"
)

// noteIncarnation is the incarnation of the last process that began to register with the directory. The epoch is known only afterwards, so
// without this note a crash in between would look like a snapshot from before that start.
const noteIncarnation = "streambus.broker.incarnation"

// noteCache is the broker epoch in which the directory last served, and the env.FS.CacheID at that time.
const noteCache = "streambus.broker.cache"

// Directory is the part of log.Directory that stores notes durably.
type Directory interface {
	Note(key string) string
	SetNote(key, value string) error
}

// Notes are those of one directory.
type Notes struct {
	Dir     Directory
	Clean   bool   // its log was closed cleanly
	CacheID string // of its file system
}

// Epoch returns 0 for a directory that is new, or that only older releases have used.
func (n Notes) Epoch() (epoch int64, cleanShutdown bool) {
	text, stopped := strings.CutSuffix(n.Dir.Note(noteEpoch), cleanShutdownSuffix)
	epoch, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, false
	}
	return epoch, stopped && n.Clean
}

// MayHaveLostWrites reports whether the last process that served from the directory has crashed, and its page cache is gone too. Clean
// alone does not tell: a start that ends before it registers closes the log cleanly, although the controller has not learned of the crash
// before it.
func (n Notes) MayHaveLostWrites() bool {
	epoch, cleanShutdown := n.Epoch()
	crashed := !n.Clean || epoch > 0 && !cleanShutdown
	return crashed && (n.CacheID == "" || n.Dir.Note(noteCache) != n.cacheNote(epoch))
}

func (n Notes) cacheNote(epoch int64) string { return strconv.FormatInt(epoch, 10) + " " + n.CacheID }

// DistrustCache follows a failed write or sync, after which the kernel may have dropped unwritten pages.
func (n Notes) DistrustCache() error { return n.Dir.SetNote(noteCache, "") }

// lineageStart is where the lineage begins in an incarnation. Starts that follow one another without a known registration share it.
const lineageStart = 8

// SameLineage reports whether the process of the later incarnation started from the directories of the earlier one, which never served.
func SameLineage(a, b [16]byte) bool {
	lineage := [16 - lineageStart]byte(a[lineageStart:])
	return lineage != [16 - lineageStart]byte{} && lineage == [16 - lineageStart]byte(b[lineageStart:])
}

func (n Notes) incarnation() (incarnation [16]byte, ok bool) {
	decoded, err := hex.DecodeString(n.Dir.Note(noteIncarnation))
	if err != nil || len(decoded) != len(incarnation) {
		return incarnation, false
	}
	return [16]byte(decoded), true
}

// ContinueLineage returns a new, random incarnation with the lineage of the last process, if that had begun a registration which is not the
// broker's latest one. The controller may still commit it, and would then take the directory for a snapshot that has missed an epoch. A
// directory that is already known to have missed one begins a new lineage, or a snapshot would pass the second time that it is restored.
func (n Notes) ContinueLineage(incarnation [16]byte, latestEpoch int64, latest [16]byte) [16]byte {
	epoch, _ := n.Epoch()
	if last, ok := n.incarnation(); ok && last != latest && epoch == latestEpoch {
		copy(incarnation[lineageStart:], last[lineageStart:])
	}
	return incarnation
}

// StoreIncarnation precedes a registration.
func (n Notes) StoreIncarnation(incarnation [16]byte) error {
	return n.Dir.SetNote(noteIncarnation, hex.EncodeToString(incarnation[:]))
}

// StoreEpoch follows a registration, and a clean shutdown.
func (n Notes) StoreEpoch(epoch int64, cleanShutdown bool) error {
	if err := n.storeEpoch(epoch, cleanShutdown); err != nil || n.CacheID == "" {
		return err
	}
	return n.Dir.SetNote(noteCache, n.cacheNote(epoch))
}

func (n Notes) storeEpoch(epoch int64, cleanShutdown bool) error {
	note := strconv.FormatInt(epoch, 10)
	if cleanShutdown {
		note += cleanShutdownSuffix
	}
	return n.Dir.SetNote(noteEpoch, note)
}

// CompleteRegistration stores the epoch of the broker's latest registration if a process of the last lineage made it, and did not live to store it. It
// must precede StoreIncarnation, which overwrites the evidence. A snapshot from between the two notes is then treated like any other snapshot
// of the running broker.
func (n Notes) CompleteRegistration(epoch int64, incarnation [16]byte) error {
	stored, _ := n.Epoch()
	if last, ok := n.incarnation(); stored >= epoch || !ok || (last != incarnation && !SameLineage(last, incarnation)) {
		return nil
	}
	return n.storeEpoch(epoch, false) // the page cache of that process is unknown
}
