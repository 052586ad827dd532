package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
)

// completionTimeout is how long a completion waits for names from the cluster.
const completionTimeout = 2 * time.Second

// completion is the type of cobra's completion functions.
type completion = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective)

// ask completes names that it reads from the cluster. It never takes longer than completionTimeout, and completes nothing if it
// fails.
func (a *app) ask(c *cobra.Command, prefix string, names func(context.Context, operations.Target) ([]string, error)) ([]string, cobra.ShellCompDirective) {
	if a.resolve(c) != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	t := a.target()
	t.Timeout = completionTimeout
	type answer struct {
		list []string
		err  error
	}
	answered := make(chan answer, 1)
	go func() {
		list, err := names(ctx, t)
		answered <- answer{list, err}
	}()
	select {
	case got := <-answered:
		if got.err == nil {
			return cli.Complete(got.list, prefix), cobra.ShellCompDirectiveNoFileComp
		}
	case <-ctx.Done(): // don't wait for the client to close: that can take long
	}
	return nil, cobra.ShellCompDirectiveError
}

// complete makes a completion of names that are read from the cluster. If many is false, only the first argument is completed.
func (a *app) complete(many bool, names func(context.Context, operations.Target) ([]string, error)) completion {
	return func(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 && !many {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return a.ask(c, prefix, names)
	}
}

// topicNames completes names of topics.
func (a *app) topicNames(many bool) completion {
	return a.complete(many, func(ctx context.Context, t operations.Target) ([]string, error) {
		list, err := operations.ListTopics(ctx, t, operations.ListTopicsOptions{})
		names := make([]string, len(list))
		for i, s := range list {
			names[i] = s.Name
		}
		return names, err
	})
}

// topicConfigs completes "key=" of a topic's properties.
func (a *app) topicConfigs(c *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
	return a.ask(c, prefix, func(ctx context.Context, t operations.Target) ([]string, error) {
		keys, err := operations.TopicConfigKeys(ctx, t, "")
		for i := range keys {
			keys[i] += "="
		}
		return keys, err
	})
}

// profileNames completes names of profiles.
func (a *app) profileNames(_ *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
	p, err := a.loadProfiles()
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	return cli.Complete(p.Names(), prefix), cobra.ShellCompDirectiveNoFileComp
}
