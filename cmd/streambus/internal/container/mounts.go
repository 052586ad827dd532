package container

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// mount is a mount point other than the root.
type mount struct {
	path string
	// persistent is false for tmpfs, and for the anonymous volumes that the engine creates for the image's VOLUME paths.
	persistent bool
	emptyDir   bool // of Kubernetes, which outlasts the container but not the pod
}

// generatedName matches the random directory names of anonymous volumes in Docker, Podman and containerd.
var generatedName = regexp.MustCompile(`/[0-9a-f]{64}(/|$)`)

// parseMounts reads the format of /proc/self/mountinfo: ID PARENT DEVICE ROOT POINT OPTIONS... - TYPE SOURCE OPTIONS.
func parseMounts(info string) (mounts []mount) {
	for line := range strings.Lines(info) {
		before, after, _ := strings.Cut(line, " - ")
		fields := strings.Fields(before)
		if len(fields) < 5 || fields[4] == "/" {
			continue
		}
		root := fields[3]
		fsType, _, _ := strings.Cut(after, " ")
		// Sandboxed runtimes hide a volume's name behind 9p or virtiofs, so it may be anonymous.
		unnamed := root == "/" && slices.Contains([]string{"tmpfs", "9p", "virtiofs"}, fsType)
		mounts = append(mounts, mount{
			path: strings.ReplaceAll(fields[4], `\040`, " "), persistent: !unnamed && !generatedName.MatchString(root),
			emptyDir: strings.Contains(root, "/kubernetes.io~empty-dir/"),
		})
	}
	return mounts
}

// mountOf returns the innermost mount that contains a path; the zero mount for the container's own file system.
func mountOf(mounts []mount, path string) (found mount) {
	for _, m := range mounts {
		if within(path, m.path) && len(m.path) >= len(found.path) {
			found = m
		}
	}
	return found
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
