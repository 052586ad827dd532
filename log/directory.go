package log

import (
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log/internal/format"
	"github.com/streambus/streambus/log/internal/index"
	"github.com/streambus/streambus/log/internal/stored"
)

// Directory is a data directory that this process has locked, and that belongs to this node.
type Directory struct {
	env  env.Env
	path string
	lock io.Closer

	mu   sync.Mutex
	meta metaProperties
}

// metaProperties is the content of meta.properties, which has the same keys as Kafka's file. See docs/format/meta.md.
type metaProperties struct {
	node      int32
	directory [16]byte
	cluster   string
	imported  bool     // it has linked files
	forked    bool     // see MarkForked
	extra     []string // lines that this version does not interpret, which are preserved
}

const (
	metaFile    = "meta.properties"
	metaVersion = 1
	walDir      = "wal"

	// importedMetaVersion is the version of a directory with linked files. Releases without linked files would see its
	// logs as empty.
	importedMetaVersion = 2
	// These replace the two versions above after MarkForked.
	forkedMetaVersion         = 3
	forkedImportedMetaVersion = 4
	// movedMetaVersions is added to the version while the directory has metadatadir.NoteMetadataDir. Releases that expect the metadata in
	// the first log directory would start without it, or under another voter's ID.
	movedMetaVersions = 4
	maxMetaVersion    = forkedImportedMetaVersion + movedMetaVersions
)

// OpenDirectory locks a data directory, and creates it if it does not exist.
//
// An empty directory gets a meta.properties with a new random ID. OpenDirectory rejects a directory that has files but
// no meta.properties, that belongs to another node, or that has a newer format. Errors wrap ErrLocked, ErrNoMeta,
// ErrOtherNode or ErrNewerFormat.
func OpenDirectory(e env.Env, path string, nodeID int32) (*Directory, error) {
	if err := makeDir(e.FS, path); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	lock, err := lockDir(e.FS, path)
	if err != nil {
		return nil, err
	}
	d := &Directory{env: e, path: path, lock: lock}
	if err := d.load(nodeID); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return d, nil
}

// CreateDirectory creates and locks a data directory with the given directory ID and cluster ID. The directory must not
// have a meta.properties.
func CreateDirectory(e env.Env, path string, nodeID int32, id [16]byte, cluster string) (*Directory, error) {
	name := filepath.Join(path, metaFile)
	if _, err := e.FS.Size(name); !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, fmt.Errorf("%s: %w", name, fs.ErrExist))
	}
	if err := makeDir(e.FS, path); err != nil {
		return nil, err
	}
	meta := metaProperties{node: nodeID, directory: id, cluster: cluster}
	if err := e.FS.WriteFileAtomic(name, []byte(meta.encode())); err != nil {
		return nil, err
	}
	return OpenDirectory(e, path, nodeID)
}

// makeDir creates a directory, and makes the directory entries of the whole path durable.
func makeDir(f env.FS, path string) error {
	if err := f.MkdirAll(path); err != nil {
		return err
	}
	for p := filepath.Clean(path); ; {
		parent := filepath.Dir(p)
		if err := f.SyncDir(parent); err != nil {
			// A parent that cannot be opened was not created by this call.
			if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EINVAL) {
				return nil
			}
			return err
		}
		if parent == p || parent == "." {
			return nil
		}
		p = parent
	}
}

func lockDir(f env.FS, path string) (io.Closer, error) {
	lock, err := f.Lock(filepath.Join(path, "LOCK"))
	if errors.Is(err, syscall.EAGAIN) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, path)
	}
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	return lock, nil
}

func (d *Directory) load(nodeID int32) error {
	data, err := d.env.FS.ReadFile(filepath.Join(d.path, metaFile))
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.mustBeNew(); err != nil {
			return err
		}
		d.meta.node = nodeID
		d.meta.directory = newDirectoryID(d.env.Rand)
		return d.store(d.meta)
	}
	if err != nil {
		return err
	}
	if err := d.meta.decode(string(data)); err != nil {
		return fmt.Errorf("%s: %w", filepath.Join(d.path, metaFile), err)
	}
	if d.meta.node != nodeID {
		return fmt.Errorf("%w: %s has node ID %d, but this is node %d", ErrOtherNode, d.path, d.meta.node, nodeID)
	}
	if d.meta.directory == ([16]byte{}) {
		d.meta.directory = newDirectoryID(d.env.Rand)
		return d.store(d.meta)
	}
	return nil
}

// newDirectoryID returns a random ID whose text does not start with '-', which Kafka's tools would parse as an option.
func newDirectoryID(r env.Rand) (id [16]byte) {
	r.Read(id[:])
	id[0] &= 0x7f
	return id
}

// mustBeNew rejects a directory that has files but no meta.properties. With a new directory ID all their checksums
// would be wrong, and recovery would remove them.
func (d *Directory) mustBeNew() error {
	for _, sub := range []string{walDir, index.DirName, linkedDir} {
		names, err := d.env.FS.List(filepath.Join(d.path, sub))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if len(names) > 0 {
			return fmt.Errorf("%w, but %s contains files: restore that file, which identifies their node and cluster, or move %s away to start empty",
				ErrNoMeta, filepath.Join(d.path, sub), d.path)
		}
	}
	return nil
}

func (d *Directory) store(m metaProperties) error {
	if err := d.env.FS.WriteFileAtomic(filepath.Join(d.path, metaFile), []byte(m.encode())); err != nil {
		return fmt.Errorf("write %s: %w", metaFile, err)
	}
	d.meta = m
	return nil
}

// ID returns the directory's random id, which never changes.
func (d *Directory) ID() [16]byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.meta.directory
}

// ClusterID returns the cluster that the directory belongs to, empty if that is not known yet.
func (d *Directory) ClusterID() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.meta.cluster
}

// SetClusterID stores the ID of the cluster that the directory belongs to. An attempt to change it later fails with
// ErrOtherCluster.
func (d *Directory) SetClusterID(id string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.meta.cluster == id {
		return nil
	}
	if d.meta.cluster != "" {
		return fmt.Errorf("%w: %s has cluster ID %s, expected %s", ErrOtherCluster, d.path, d.meta.cluster, id)
	}
	m := d.meta
	m.cluster = id
	return d.store(m)
}

// Imported reports whether Import has filled the directory, or has started to.
func (d *Directory) Imported() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.meta.imported
}

func (d *Directory) markImported() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := d.meta
	m.imported = true
	return d.store(m)
}

// MarkForked raises the directory's version, so that releases without timelines reject it. They would read and
// overwrite the objects of the cluster's initial timeline.
func (d *Directory) MarkForked() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.meta.forked {
		return nil
	}
	m := d.meta
	m.forked = true
	return d.store(m)
}

// indexVersion returns the version that the directory's index has.
func (d *Directory) indexVersion() uint64 {
	if d.Imported() {
		return stored.ImportedIndexVersion
	}
	return stored.IndexVersion
}

// Path returns the path of the directory.
func (d *Directory) Path() string { return d.path }

// Close unlocks the directory. The engine that uses it must be closed first.
func (d *Directory) Close() error { return d.lock.Close() }

func (m *metaProperties) encode() string {
	var b strings.Builder
	version := metaVersion
	switch {
	case m.forked && m.imported:
		version = forkedImportedMetaVersion
	case m.forked:
		version = forkedMetaVersion
	case m.imported:
		version = importedMetaVersion
	}
	if slices.ContainsFunc(m.extra, func(line string) bool { return strings.HasPrefix(line, metadatadir.NoteMetadataDir+"=") }) {
		version += movedMetaVersions
	}
	fmt.Fprintf(&b, "version=%d\nnode.id=%d\ndirectory.id=%s\n", version, m.node, kafkaproto.TopicID(m.directory))
	if m.cluster != "" {
		fmt.Fprintf(&b, "cluster.id=%s\n", escape(m.cluster))
	}
	for _, line := range m.extra {
		b.WriteString(line + "\n")
	}
	fmt.Fprintf(&b, "checksum=%08x\n", crc32.Checksum([]byte(b.String()), format.CRCTable))
	return b.String()
}

// escape writes a value as Java does in a properties file. A cluster's id may be any text.
func escape(value string) string {
	var b strings.Builder
	for _, r := range value {
		switch {
		case strings.ContainsRune(`\:=#!`, r):
			b.WriteString(`\` + string(r))
		case r > '~':
			for _, unit := range utf16.Encode([]rune{r}) {
				fmt.Fprintf(&b, `\u%04X`, unit)
			}
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// unescape reads a value that escape or Java has written. A backslash before any other character means that character.
func unescape(value string) string {
	var units []uint16
	for text := value; text != ""; {
		if text[0] == '\\' && len(text) > 1 {
			text = text[1:]
			if code, err := strconv.ParseUint(text[1:min(len(text), 5)], 16, 16); text[0] == 'u' && len(text) >= 5 && err == nil {
				units, text = append(units, uint16(code)), text[5:]
				continue
			}
		}
		r, size := utf8.DecodeRuneInString(text)
		units, text = utf16.AppendRune(units, r), text[size:]
	}
	return string(utf16.Decode(units))
}

func (m *metaProperties) decode(text string) error {
	version := ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		key, value, ok := strings.Cut(line, "=")
		if line == "" || line[0] == '#' {
			continue
		}
		if !ok {
			return fmt.Errorf("%w: line %q", ErrCorrupt, line)
		}
		if key == "checksum" {
			if err := checkMeta(text, value); err != nil {
				return err
			}
			continue
		}
		var err error
		switch strings.TrimSpace(key) {
		case "version":
			version = strings.TrimSpace(value)
		case "node.id":
			var n int64
			n, err = strconv.ParseInt(strings.TrimSpace(value), 10, 32)
			m.node = int32(n)
		case "directory.id":
			err = m.decodeID(strings.TrimSpace(value))
		case "cluster.id":
			m.cluster = unescape(strings.TrimSpace(value))
		default:
			m.extra = append(m.extra, line)
		}
		if err != nil {
			return fmt.Errorf("%w: line %q: %w", ErrCorrupt, line, err)
		}
	}
	return m.decodeVersion(version)
}

// checkMeta compares the checksum with the lines before it. A file without a checksum, as Kafka writes it, is accepted. If you edit the
// file by hand, remove that line.
func checkMeta(text, value string) error {
	before, _, _ := strings.Cut(text, "checksum=")
	if fmt.Sprintf("%08x", crc32.Checksum([]byte(before), format.CRCTable)) != value {
		return fmt.Errorf("%w: checksum (remove that line if the file was edited by hand)", ErrCorrupt)
	}
	return nil
}

func (m *metaProperties) decodeVersion(text string) error {
	v, err := strconv.Atoi(text)
	if err != nil {
		return fmt.Errorf("%w: version %q", ErrCorrupt, text)
	}
	if v > maxMetaVersion {
		return fmt.Errorf("%w: version %d, this release supports up to %d", ErrNewerFormat, v, maxMetaVersion)
	}
	if v > movedMetaVersions {
		v -= movedMetaVersions
	}
	m.imported = v == importedMetaVersion || v == forkedImportedMetaVersion
	m.forked = v >= forkedMetaVersion
	return nil
}

func (m *metaProperties) decodeID(text string) error {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) != 16 {
		return errors.New("invalid id: expected 22 characters")
	}
	copy(m.directory[:], b)
	return nil
}
