package main

import (
	"errors"
	"fmt"
	"go/build"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// printChanged prints a line for each package of the checkout at root with tests that differ from the commit base. Uncommitted and
// untracked files count. A test also differs if one of its helpers does.
func printChanged(out io.Writer, root, base string) error {
	paths, err := changedFiles(root, base, "*_test.go")
	if err != nil {
		return err
	}
	withRace := build.Default
	withRace.BuildTags = []string{"race"}
	dirs := map[string]bool{}
	for _, path := range paths {
		included, err := withRace.MatchFile(filepath.Split(filepath.Join(root, path)))
		if err == nil && !included { // a deleted file still counts
			fmt.Fprintf(os.Stderr, "skipping %s, which build constraints exclude\n", path)
			continue
		}
		dirs[filepath.Dir(path)] = true
	}
	selected := false
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		pattern, err := changedPattern(root, dir, base)
		if err != nil {
			return err
		}
		if pattern == "" {
			continue
		}
		selected = true
		if _, err := fmt.Fprintf(out, "./%s %s\n", dir, pattern); err != nil {
			return err
		}
	}
	if !selected {
		return fmt.Errorf("no test differs from %s; name an earlier commit with BASE=", base)
	}
	return nil
}

// changedFiles returns the modified, deleted and untracked files that match a Git pathspec.
func changedFiles(root, base, pathspec string) ([]string, error) {
	modified, err := git(root, "diff", "-z", "--name-only", "--no-renames", base, "--", pathspec)
	if err != nil {
		return nil, err
	}
	untracked, err := git(root, "ls-files", "-z", "--others", "--exclude-standard", "--", pathspec)
	return splitPaths(modified + untracked), err
}

// changedPattern returns the -run pattern of the changed tests in dir, or "" if there are none.
func changedPattern(root, dir, base string) (string, error) {
	before, err := sourcesAt(root, dir, base)
	if err != nil {
		return "", err
	}
	declarations, err := readDeclarations(filepath.Join(root, dir))
	if err != nil {
		return "", err
	}
	var changed []string
	for _, d := range declarations {
		if !before[d.source] {
			changed = append(changed, d.name)
		}
	}
	affected := dependents(declarations, changed)
	if affectsEveryTest(affected) {
		return ".", nil
	}
	if tests := testsAmong(affected); len(tests) > 0 {
		return runPattern(tests), nil
	}
	return "", nil
}

// sourcesAt returns the source text of each declaration in dir's test files at the commit base.
func sourcesAt(root, dir, base string) (map[string]bool, error) {
	paths, err := git(root, "ls-tree", "-z", "--name-only", base, dir+"/")
	if err != nil {
		return nil, err
	}
	sources := map[string]bool{}
	for _, path := range splitPaths(paths) {
		if !strings.HasSuffix(path, "_test.go") {
			continue
		}
		source, err := git(root, "show", base+":"+path)
		if err != nil {
			return nil, err
		}
		declarations, err := parseDeclarations(path, []byte(source))
		if err != nil {
			return nil, err
		}
		for _, d := range declarations {
			sources[d.source] = true
		}
	}
	return sources, nil
}

func splitPaths(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 })
}

func git(root string, args ...string) (string, error) {
	out, err := exec.Command("git", append([]string{"-C", root}, args...)...).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, strings.TrimSpace(string(exit.Stderr)))
	}
	return string(out), err
}
