package datadirs

import (
	"cmp"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// configured returns the directory that metadata.log.dir names, or nil.
func (s *Set) configured() *Dir {
	for _, d := range s.all {
		if s.o.MetadataDir != "" && metadatadir.Same(d.Path, s.o.MetadataDir) {
			return d
		}
	}
	return nil
}

// checkNesting rejects a metadata.log.dir that a move would delete together with its source.
func (s *Set) checkNesting() error {
	for path := filepath.Clean(s.o.MetadataDir); path != filepath.Dir(path); path = filepath.Dir(path) {
		for _, d := range s.Logs {
			if metadatadir.Same(path, metadatadir.Raft(d.Path)) {
				return fmt.Errorf("metadata.log.dir must not be in %s: unset it to keep the metadata there", metadatadir.Raft(d.Path))
			}
		}
	}
	return nil
}

// findMetadata sets Metadata, and reads the list of log directories.
func (s *Set) findMetadata() error {
	f := s.o.Env.FS
	var locked []string
	for d := range s.online {
		locked = append(locked, d.Path)
	}
	if err := metadatadir.Resume(f, locked); err != nil {
		return err
	}
	paths := metadatadir.All(s.o.LogDirs, s.o.MetadataDir)
	path, err := metadatadir.Find(f, paths)
	if err != nil {
		return err
	}
	if path == "" {
		s.readKnown()
		return s.placeMetadata()
	}
	d := s.all[slices.Index(paths, path)]
	if d.Err != nil {
		return d.Err
	}
	s.Metadata = d
	s.found = true
	s.readKnown()
	voter, err := metadatadir.VoterID(f, path, d.id())
	if err != nil {
		return err
	}
	if voter == "" {
		return fmt.Errorf("%w, but %s contains files: restore that file, or move raft back to the directory that it came from", log.ErrNoMeta, metadatadir.Raft(path))
	}
	s.Rejoin = s.mayRejoin() // the previous start may have ended before it had the metadata
	if to := s.configured(); to != nil && !slices.Contains(s.Logs, to) && slices.Contains(s.known, to.id()) && !slices.Contains(s.known, d.id()) {
		return fmt.Errorf("metadata.log.dir %s holds logs, and the log directory %s holds only metadata: swap the mounts, or the two properties", to.Path, d.Path)
	}
	return nil
}

// placeMetadata chooses the directory for the metadata if none has any. If the metadata may be on a disk that is not mounted, starting
// without it could bootstrap a second cluster, so that needs the operator's confirmation.
func (s *Set) placeMetadata() error {
	var replaced, unconfirmed *Dir
	for _, d := range s.all {
		if d.replaced {
			replaced = cmp.Or(replaced, d)
		} else if s.unconfirmed(d) {
			unconfirmed = cmp.Or(unconfirmed, d)
		}
	}
	s.Metadata = cmp.Or(s.configured(), replaced, s.Logs[0])
	if s.Metadata.Err != nil {
		return s.Metadata.Err
	}
	s.Rejoin = unconfirmed == nil && s.mayRejoin()
	if s.Rejoin || s.o.AllowEmptyMetadata || !s.metadataMayBeElsewhere() || s.hasImage() {
		return nil
	}
	remedy := "restore the metadata with streambus backup restore --metadata, or name other nodes that have it in --join and start once with " +
		"--set unsafe.allow.empty.metadata=true. Without other nodes, that property starts with no topics and quarantines the records, to be deleted after 7 days"
	if s.o.HasPeers && unconfirmed != nil {
		remedy = "and other nodes have the metadata, mount a new one, " + confirmation(unconfirmed)
	}
	return fmt.Errorf("a directory of this node is missing, and there is no metadata in %s or in the other directories: mount the disk, and check "+
		"log.dirs and metadata.log.dir. If the disk is lost, %s", metadatadir.Raft(s.Metadata.Path), remedy)
}

// mayRejoin reports whether the metadata directory is a confirmed new disk of an existing node. A known directory does not qualify,
// because the quorum may know its ID as that of a voter with votes and entries.
func (s *Set) mayRejoin() bool {
	return s.o.HasPeers && s.Metadata.replaced && len(s.known) > 0 && !slices.Contains(s.known, s.Metadata.id()) &&
		len(listedIn(s.Metadata)) == 0 && !s.hasImage()
}

func (s *Set) hasImage() bool {
	return slices.ContainsFunc(s.Logs, func(d *Dir) bool { return d.Directory != nil && s.o.HasImage(d.Path) })
}

// metadataMayBeElsewhere reports whether the directories show that the node has had another one.
func (s *Set) metadataMayBeElsewhere() bool {
	for d := range s.online {
		id := d.Directory.Note(metadatadir.NoteMetadataDir)
		if id != "" && !hasID(s.all, id) || metadatadir.Moving(s.o.Env.FS, d.Path) {
			return true
		}
	}
	return s.missing() || s.unlisted && len(s.known) > 0 && len(s.known) < len(s.all)
}

func (s *Set) readVoterID() (err error) {
	s.VoterID, err = VoterID(s.o.Env.FS, s.Metadata.Directory)
	return err
}

// VoterID returns the directory ID by which the quorum knows the metadata in d.
func VoterID(f env.FS, d *log.Directory) ([16]byte, error) {
	text, err := metadatadir.VoterID(f, d.Path(), kafkaproto.TopicID(d.ID()).String())
	if err != nil {
		return [16]byte{}, err
	}
	id, err := kafkaproto.ParseTopicID(text)
	if err != nil {
		return id, fmt.Errorf("the directory ID in %s is corrupt: %w", metadatadir.Raft(d.Path()), err)
	}
	return id, nil
}

// MoveMetadata moves the metadata to metadata.log.dir, if it is elsewhere. While that is an offline log directory, the move is postponed.
func (s *Set) MoveMetadata(logger *slog.Logger) error {
	from, to := s.Metadata, s.configured()
	if to == nil || to == from {
		return nil
	}
	err := to.Err
	if err != nil && slices.Contains(s.Logs, to) {
		logger.Warn("metadata.log.dir is offline, so the metadata is not moved", "from", from.Path, "to", to.Path)
		return nil
	}
	// The notes come first, so that the source shows that there is metadata elsewhere as soon as it has none.
	s.Metadata = to
	if err == nil {
		err = s.writeNotes(to)
	}
	if err == nil {
		err = s.writeNotes(from)
	}
	if err == nil {
		err = metadatadir.Move(s.o.Env, from.Path, to.Path, kafkaproto.TopicID(s.VoterID).String())
	}
	if err != nil {
		return fmt.Errorf("cannot move the metadata from %s to metadata.log.dir %s: %w. Correct that and start again, or unset the property", from.Path, to.Path, err)
	}
	logger.Info("metadata moved to metadata.log.dir", "from", from.Path, "to", to.Path)
	return nil
}
