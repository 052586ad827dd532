package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

// provide builds or downloads the programs to compare.
func (s *settings) provide(ctx context.Context) error {
	kafka := slices.ContainsFunc(s.subjects, func(n string) bool { return strings.HasPrefix(n, "kafka") })
	if kafka {
		if err := kafkajars.Fetch(ctx, s.jars, s.log); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(s.subjects, isSecure) || slices.Contains(s.subjects, withLogins) || slices.Contains(s.subjects, withBucket) {
		var err error
		if s.identity, err = newIdentity(s.dir); err != nil {
			return err
		}
	}
	return errors.Join(
		s.build(ctx, "streambus", "cmd/streambus", &s.streambus),
		s.build(ctx, withBucket, "test/bench/bucket", &s.bucket),
		s.install(ctx, "compare-installed", &s.streambus),
		s.install(ctx, "compare-installed-before", &s.before))
}

// install copies our program. What the linker has just written lies in the page cache in large pieces, and a process would count them as its memory.
func (s *settings) install(ctx context.Context, name string, binary *string) error {
	if *binary == "" {
		return nil
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	built := *binary
	*binary = filepath.Join(dir, "streambus", name)
	return errors.Join(os.MkdirAll(filepath.Dir(*binary), 0o755), s.tool(ctx, "", "cp", built, *binary))
}

// build builds a program of this checkout if a subject whose name begins with prefix needs it and no binary was given.
func (s *settings) build(ctx context.Context, prefix, pkg string, binary *string) error {
	if *binary != "" || !slices.ContainsFunc(s.subjects, func(n string) bool { return strings.HasPrefix(n, prefix) }) {
		return nil
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return err
	}
	*binary = filepath.Join(dir, "streambus", "compare-"+prefix)
	return s.tool(ctx, "", "go", "build", "-o", *binary, "github.com/streambus/streambus/"+pkg)
}

func (s *settings) tool(ctx context.Context, dir, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, s.log, s.log
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return nil
}
