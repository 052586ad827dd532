// Command streambus-operator manages one release of the Helm chart: it restarts pods safely, moves replicas when the cluster is scaled, and
// grows volumes. The chart renders all objects, and the cluster serves without the operator.
//
// It is a module of its own, so that the broker does not depend on Kubernetes' libraries. docs/kubernetes-operations.md is the manual.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"

	"github.com/go-logr/logr"
	"k8s.io/klog/v2"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/manager/signals"
)

var commands = map[string]func(context.Context, *flag.FlagSet, []string) error{
	"run":     run,
	"prepare": prepare,
	"wait":    wait,
	"status":  status,
}

func main() {
	slog.SetDefault(slog.New(slog.NewTextHandler(os.Stderr, nil)))
	log.SetLogger(logr.FromSlogHandler(slog.Default().Handler()))
	klog.SetSlogLogger(slog.Default())
	if err := execute(signals.SetupSignalHandler(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "streambus-operator:", err)
		os.Exit(1)
	}
}

func execute(ctx context.Context, args []string) error {
	if len(args) == 0 || commands[args[0]] == nil {
		return errors.New("usage: streambus-operator run|prepare|wait|status [FLAGS]")
	}
	return commands[args[0]](ctx, flag.NewFlagSet(args[0], flag.ExitOnError), args[1:])
}

// release identifies the Helm release. The chart sets the environment, so that `kubectl exec` needs no flags.
type release struct {
	namespace string
	name      string // the prefix of the release's objects
}

// parse reads the flags that all commands have, and those that the caller has defined.
func (r *release) parse(fs *flag.FlagSet, args []string) error {
	fs.StringVar(&r.namespace, "namespace", os.Getenv("STREAMBUS_NAMESPACE"), "namespace of the release")
	fs.StringVar(&r.name, "name", os.Getenv("STREAMBUS_NAME"), "name of the release's StatefulSet")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", fs.Arg(0))
	}
	if r.namespace == "" || r.name == "" {
		return errors.New("--namespace and --name are required")
	}
	return nil
}
