package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/node"
)

// loadWithDefaults replaces rejected properties with their defaults, so that a dry run can continue. It returns their errors together
// with the configuration, which is nil if that does not help.
func loadWithDefaults(c *cobra.Command, src sourceFlags, sources config.Sources) (*config.Config, []config.Warning, error) {
	var errs []error
	reported := map[string]bool{}
	for {
		cfg, warnings, err := src.interpret(c, sources)
		usage, ok := errors.AsType[*operations.UsageError](err)
		if !ok {
			return cfg, warnings, errors.Join(append(errs, err)...)
		}
		replaced := len(sources.Set)
		for _, problem := range unjoin(usage.Err) {
			setting := defaultSetting(problem)
			id := cmp.Or(setting, problem.Error())
			if reported[id] {
				continue
			}
			reported[id] = true
			errs = append(errs, &operations.UsageError{Err: problem})
			if setting != "" {
				sources.Set = append(sources.Set, setting)
			}
		}
		if len(sources.Set) == replaced {
			return nil, nil, errors.Join(errs...)
		}
	}
}

// defaultSetting returns KEY=DEFAULT for the property that an error names, or "".
func defaultSetting(err error) string {
	if bad, ok := errors.AsType[*config.Error](err); ok {
		if key, known := config.LookupDynamic(bad.Key); known {
			return bad.Key + "=" + key.Default
		}
	}
	return ""
}

func checkServeConfig(cfg *config.Config) error {
	var errs []error
	for _, err := range unjoin(node.CheckConfig(node.Options{Config: cfg, Env: env.System(), Logger: slog.New(slog.DiscardHandler)})) {
		if err != nil {
			errs = append(errs, fmt.Errorf("serve would not start with these flags and this environment: %w", err))
		}
	}
	return errors.Join(errs...)
}
