package datadirs

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller/brokerepoch"
	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// listedIn returns the IDs of the log directories that d lists.
func listedIn(d *Dir) []string {
	if d == nil || d.Directory == nil {
		return nil
	}
	return strings.FieldsFunc(d.Directory.Note(metadatadir.NoteLogDirs), func(r rune) bool { return r == ',' })
}

func hasID(dirs []*Dir, id string) bool {
	return slices.ContainsFunc(dirs, func(d *Dir) bool { return d.id() == id })
}

// readKnown sets known. The list beside the metadata is current, because the node never runs without that directory. The others may have
// missed a change while they were offline, so they count only in its absence.
//
// There is no list on a node with one directory. Release 0.6.0 kept it only in the first directory, which may be the missing one.
func (s *Set) readKnown() {
	s.known = listedIn(s.Metadata)
	if len(s.known) > 0 {
		return
	}
	for d := range s.online {
		s.known = append(s.known, listedIn(d)...)
	}
	s.unlisted = len(s.known) == 0
	for d := range s.online {
		if epoch, _ := (brokerepoch.Notes{Dir: d.Directory}).Epoch(); s.unlisted && epoch > 0 {
			s.known = append(s.known, d.id())
		}
	}
}

// missing reports whether a directory that may hold replicas is not among the online log directories.
func (s *Set) missing() bool {
	return slices.ContainsFunc(s.known, func(id string) bool { return !hasID(s.Logs, id) })
}

// Lost reports whether a directory that held replicas is missing, and no offline directory could be it. It stays lost over restarts,
// until ForgetLost.
func (s *Set) Lost() bool {
	return s.o.Broker && s.missing() && !slices.ContainsFunc(s.Logs, func(d *Dir) bool { return d.Err != nil })
}

// AddRegistered rebuilds the list from the broker's last registration, if its only copy was on a replaced disk. If all disks were
// replaced, the controller keeps the partitions offline.
func (s *Set) AddRegistered(ids [][16]byte) {
	registered := func(d *Dir) bool { return d.Directory != nil && slices.Contains(ids, d.Directory.ID()) }
	if !s.unlisted || s.found && slices.Contains(ids, s.VoterID) || !slices.ContainsFunc(s.Logs, registered) {
		return
	}
	for _, id := range ids {
		if id != kafkaimport.KafkaDirectory {
			s.known = append(s.known, kafkaproto.TopicID(id).String())
		}
	}
}

// ForgetLost removes the lost directories from the list. All of the broker's replicas must exist again.
func (s *Set) ForgetLost(logger *slog.Logger) error {
	s.known = nil
	return s.Save(logger)
}

// Save records the node's directories in each of them. It must run after the node has its metadata, and before it creates replicas. It
// writes only what has changed. An error in a directory without the metadata is logged, because a full disk must not stop the node.
func (s *Set) Save(logger *slog.Logger) error {
	f := s.o.Env.FS
	if err := s.writeNotes(s.Metadata); err != nil {
		return err
	}
	for d := range s.online {
		err := s.writeNotes(d)
		if d == s.Metadata {
			err = errors.Join(err, metadatadir.StoreVoterID(f, d.Path, kafkaproto.TopicID(s.VoterID).String()))
		}
		if d.replaced {
			d.replaced = false
			err = errors.Join(err, f.Remove(filepath.Join(d.Path, replacedFile)), f.SyncDir(d.Path))
		}
		if err != nil {
			logger.Warn("cannot record the node's directories", "dir", d.Path, "error", err)
		}
	}
	return nil
}

func (s *Set) writeNotes(d *Dir) error {
	var ids []string
	if s.o.Broker {
		ids = slices.Clone(s.known)
	}
	for _, l := range s.Logs {
		if l.Directory != nil {
			ids = append(ids, l.id())
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	if len(ids) == 1 && len(s.all) == 1 {
		ids = nil
	}
	holder := ""
	if s.Metadata != s.Logs[0] || s.VoterID != s.Metadata.Directory.ID() {
		holder = s.Metadata.id()
	}
	if err := d.Directory.SetNote(metadatadir.NoteMetadataDir, holder); err != nil {
		return err
	}
	return d.Directory.SetNote(metadatadir.NoteLogDirs, strings.Join(ids, ","))
}
