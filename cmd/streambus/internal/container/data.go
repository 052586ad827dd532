package container

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/disk/metadatadir"
)

// location is a place where one of the images keeps its data.
type location struct {
	root string // a volume for it is mounted at root, at dir, or between them
	dir  string
}

func (t *translation) locations() []location {
	var all []location
	if root := t.layout.BitnamiVolume; root != "" {
		all = append(all, location{root, filepath.Join(root, "kafka", "data")})
	}
	if root := t.layout.WurstmeisterVolume; root != "" {
		// The host name in that image's directory name changes when a container is recreated, so a new directory has none.
		dirs, _ := filepath.Glob(filepath.Join(root, "kafka-logs*"))
		if own := filepath.Join(root, "kafka-logs-"+t.Sources.Hostname); slices.Contains(dirs, own) {
			dirs = []string{own}
		} else if len(dirs) == 0 {
			dirs = []string{filepath.Join(root, "kafka-logs")}
		}
		for _, dir := range dirs {
			all = append(all, location{root, dir})
		}
	}
	for _, dir := range t.layout.OtherDataDirs {
		all = append(all, location{dir, dir})
	}
	// The image's anonymous volume at DataDir hides that part of a volume at its parent, so the data goes beside it.
	parent := filepath.Dir(t.layout.DataDir)
	standard, beside := location{parent, t.layout.DataDir}, location{parent, filepath.Join(parent, besideDataDir)}
	if mountOf(t.mounts, beside.dir).persistent && !mountOf(t.mounts, standard.dir).persistent {
		return append(all, beside, standard)
	}
	return append(all, standard, beside)
}

// besideDataDir is the data directory on a volume at the parent of Layout.DataDir.
const besideDataDir = "streambus-data"

// hasVolume reports whether a volume is mounted for a location.
func (t *translation) hasVolume(l location) bool {
	// The image has an empty kafka/data there. Anything else is a volume, even if the mount table is unavailable.
	if l.root == t.layout.BitnamiVolume && !missing(l.root) && (missing(l.dir) || formatted(l.dir)) {
		return true
	}
	return within(mountOf(t.mounts, l.dir).path, l.root)
}

func formatted(dir string) bool { return !missing(filepath.Join(dir, "meta.properties")) }

// chooseDataDir defaults log.dirs to the location that has data, else to the first that has a volume.
func (t *translation) chooseDataDir() error {
	if t.get("log.dirs") != "" || t.get("log.dir") != "" {
		return nil
	}
	var candidates, used []string
	for _, l := range t.locations() {
		if l.dir == t.layout.DataDir || t.hasVolume(l) {
			candidates = append(candidates, l.dir)
			if formatted(l.dir) {
				used = append(used, l.dir)
			}
		}
	}
	if dir := t.get("metadata.log.dir"); len(used) > 1 && dir != "" && missing(filepath.Join(dir, "wal")) {
		used = slices.DeleteFunc(used, func(other string) bool { return metadatadir.Same(other, dir) })
	}
	if len(used) > 1 {
		return fmt.Errorf("%s each contain data: set KAFKA_LOG_DIRS to the one to use", strings.Join(used, " and "))
	}
	t.set("log.dirs", append(used, candidates...)[0], imageDefault)
	return nil
}

// checkDataDirs rejects data directories that bypass a mounted data volume, or that can't be written.
func (t *translation) checkDataDirs(cfg *config.Config) error {
	var dirs []string
	for _, dir := range cfg.List("log.dirs") {
		dir, err := filepath.Abs(dir)
		if err != nil {
			return err
		}
		dirs = append(dirs, dir)
	}
	if !slices.ContainsFunc(dirs, func(dir string) bool { return mountOf(t.mounts, dir).persistent }) {
		if err := t.rejectUnusedVolume(dirs[0]); err != nil {
			return err
		}
	}
	if err := t.keepMetadataOnVolume(cfg.String("metadata.log.dir"), dirs[0]); err != nil {
		return err
	}
	if len(dirs) > 1 {
		return nil // the node tolerates the failure of some directories
	}
	existing := dirs[0]
	for missing(existing) {
		existing = filepath.Dir(existing)
	}
	const writeAndSearch = 0o3
	if err := syscall.Access(existing, writeAndSearch); err != nil {
		return fmt.Errorf("data directory %s is not writable (%s: %w): make UID %d the owner of its volume, or run the container as the owner",
			dirs[0], existing, err, os.Getuid())
	}
	return nil
}

// keepMetadataOnVolume unsets a new metadata.log.dir that would not last as long as the log directory. Release 0.6.0 ignored the property,
// so such containers exist, and a move would lose their metadata when they are recreated.
func (t *translation) keepMetadataOnVolume(metadataDir, logDir string) error {
	const key = "metadata.log.dir"
	dir, err := filepath.Abs(metadataDir)
	if err != nil || metadataDir == "" || hasMetadata(dir) {
		return err
	}
	logs, metadata := mountOf(t.mounts, logDir), mountOf(t.mounts, dir)
	if metadata.persistent && (!metadata.emptyDir || logs.emptyDir) || metadata == logs || logs.path == "" {
		return nil
	}
	if _, isFlag := t.flags[key]; isFlag {
		return fmt.Errorf("%s %s is not on a volume, so the metadata would be lost with the container: mount one there, or unset it", key, dir)
	}
	t.warn(key, "it is not on a named volume or bind mount, so the metadata stays in the log directory: mount one at "+dir+", or unset it")
	t.set(key, "", imageDefault)
	return nil
}

// hasMetadata reports whether StreamBus, Kafka or an import has already used a metadata.log.dir.
func hasMetadata(dir string) bool {
	signs := []string{
		metadatadir.Raft(dir), filepath.Join(dir, "__cluster_metadata-0"),
		dir + ".streambus", filepath.Join(dir, "__cluster_metadata-+1"), filepath.Join(dir, "remote-log-index-cache"),
	}
	return slices.ContainsFunc(signs, func(path string) bool { return !missing(path) })
}

// rejectUnusedVolume fails if there is a persistent data volume. dir is the data directory, which is on none.
func (t *translation) rejectUnusedVolume(dir string) error {
	if path := t.get("metadata.log.dir"); mountOf(t.mounts, path).persistent {
		advice := "set KAFKA_LOG_DIRS=" + path
		if formatted(dir) {
			advice = "move the existing data to the volume, and " + advice
		}
		return fmt.Errorf("only metadata.log.dir is on a volume, so the data in %s would be lost with the container: %s", dir, advice)
	}
	for _, l := range t.locations() {
		for _, m := range t.mounts {
			if !m.persistent || !within(m.path, l.root) || !within(l.dir, m.path) {
				continue
			}
			advice := "set KAFKA_LOG_DIRS=" + l.dir
			if mountOf(t.mounts, l.dir) != m { // an anonymous volume hides it
				advice = "mount the volume at " + dir
			}
			if formatted(dir) {
				advice = "move the existing data to the volume, and " + advice
			}
			return fmt.Errorf("the data directory %s is not on the volume at %s, so the data would be lost with the container: %s", dir, m.path, advice)
		}
	}
	return nil
}
