package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/node"
)

// configMounts are the mount paths of a node's volumes. In the hook, a mount is empty if its Secret or ConfigMap does not exist yet, or if
// it is of a kind that the hook cannot share.
type configMounts struct {
	required []string // must not be empty once the release is installed
	optional []string
}

// checkConfig fails if a node could not start with a configuration. A problem with a file that only the pods will have is a warning.
func checkConfig(load func() (*config.Config, []config.Warning, error), mounts configMounts, installed bool, say func(string)) error {
	missing := emptyMounts(mounts.required)
	var errs []error
	for _, path := range missing {
		if installed {
			errs = append(errs, fmt.Errorf("the Secret or ConfigMap for %s does not exist or is empty: create it first", path))
		}
	}
	cfg, warnings, err := load()
	for _, w := range warnings {
		say("warning: node " + os.Getenv("KAFKA_NODE_ID") + ": " + w.String())
	}
	if usage, ok := errors.AsType[*operations.UsageError](err); ok {
		err = usage.Err
	}
	if err == nil && len(missing) == 0 {
		err = node.CheckConfig(node.Options{Config: cfg, Env: env.System(), Logger: slog.New(slog.DiscardHandler)})
	}
	absent := append(emptyMounts(mounts.optional), missing...)
	for _, problem := range unjoin(err) {
		if problem == nil {
			continue
		}
		// The errors of properties keep the text of a file's error, but not its type.
		text := problem.Error()
		needsAbsentFile := slices.ContainsFunc(absent, func(path string) bool { return strings.Contains(text, path) })
		if !needsAbsentFile && (installed || !strings.Contains(text, "environment variable is not set")) {
			errs = append(errs, problem)
		}
	}
	if len(errs) > 0 {
		return errors.Join(append(errs, errors.New("the nodes could not start: correct the values, or, if the pods get files or variables "+
			"that the hook does not, set preflight.skipChecks={config}"))...)
	}
	if err != nil || len(missing) > 0 {
		say("checked the configuration without the files and variables that only the pods will have")
	}
	return nil
}

// emptyMounts ignores the kubelet's own entries, such as ..data.
func emptyMounts(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		entries, err := os.ReadDir(path)
		if err != nil {
			return !errors.Is(err, fs.ErrNotExist) // a file, mounted with subPath
		}
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !strings.HasPrefix(e.Name(), "..") })
	})
}
