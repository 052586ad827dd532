package quorum

import (
	"context"
	"fmt"
	"io"
	"log"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"
)

// raftLogger forwards Raft's log lines to slog. Info becomes Debug, and so does every line while this node stops,
// because those lines are about connections that it has closed. Warnings and errors are rate-limited, because Raft logs
// an unreachable peer ten times a second.
type raftLogger struct {
	slog     *slog.Logger
	name     string
	args     []any
	repeats  *repeatLimiter
	stopping func() bool
	started  time.Time
}

// peerFailures are Raft's errors that any restart of another node causes. They are logged as warnings.
var peerFailures = map[string]bool{
	"failed to appendEntries to":                true,
	"failed to decode incoming command":         true,
	"failed to flush response":                  true,
	"failed to heartbeat to":                    true,
	"failed to make requestVote RPC":            true,
	"failed to pipeline appendEntries":          true,
	"failed to send snapshot to":                true,
	"failed to start pipeline replication to":   true,
	"peer has newer term, stopping replication": true,
}

// electionWarnings are Raft's warnings about an election that is not decided at once.
var electionWarnings = map[string]bool{
	"Election timeout reached, restarting election":              true,
	"duplicate requestVote from":                                 true,
	"failed to contact":                                          true,
	"heartbeat timeout reached, starting election":               true,
	"rejecting pre-vote request since our last index is greater": true,
	"rejecting pre-vote request since our last term is greater":  true,
	"rejecting pre-vote request since we have a leader":          true,
	"rejecting vote request since our last index is greater":     true,
	"rejecting vote request since our last term is greater":      true,
	"rejecting vote request since we have a leader":              true,
}

// startGrace is how long after this node's start peerFailures and electionWarnings are expected, because the nodes of a
// cluster never start at the same moment. Raft repeats them for as long as their cause lasts.
const startGrace = 10 * time.Second

// routineWarnings describe normal operation.
var routineWarnings = map[string]bool{
	// The normal state of a metadata follower. A node that cannot join reports why.
	"no known peers, aborting election": true,
	// A leader finds the end of a follower's log by trial, whenever the follower has missed an entry.
	"appendEntries rejected, sending older logs": true,
	"failed to get previous log":                 true,
}

func newRaftLogger(l *slog.Logger, repeats *repeatLimiter, stopping func() bool) hclog.Logger {
	return &raftLogger{slog: l.With("component", "raft"), repeats: repeats, stopping: stopping, started: repeats.now()}
}

func (l *raftLogger) level(level hclog.Level) slog.Level {
	switch level {
	case hclog.Error:
		return slog.LevelError
	case hclog.Warn:
		return slog.LevelWarn
	default:
		return slog.LevelDebug
	}
}

func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	to := l.level(level)
	if peerFailures[msg] {
		to = min(to, slog.LevelWarn)
	}
	starting := (peerFailures[msg] || electionWarnings[msg]) && l.repeats.now().Sub(l.started) < startGrace
	if l.stopping() || starting || routineWarnings[msg] {
		to = slog.LevelDebug
	}
	if !l.slog.Enabled(context.Background(), to) {
		return
	}
	for i, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			args[i] = fmt.Sprintf(f[0].(string), f[1:]...)
		}
	}
	if to > slog.LevelInfo {
		skipped, ok := l.repeats.allow(msg + " " + peerIn(args))
		if !ok {
			return
		}
		if skipped > 0 {
			args = append(args, "repeated", skipped)
		}
	}
	l.slog.Log(context.Background(), to, msg, args...)
}

// peerIn returns the peer that a log line is about, or "".
func peerIn(args []any) string {
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "server-id", "target", "id":
			return fmt.Sprint(args[i+1])
		}
	}
	return ""
}

func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *raftLogger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *raftLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *raftLogger) IsTrace() bool { return false }
func (l *raftLogger) IsDebug() bool { return l.slog.Enabled(context.Background(), slog.LevelDebug) }
func (l *raftLogger) IsInfo() bool  { return l.IsDebug() }
func (l *raftLogger) IsWarn() bool  { return l.slog.Enabled(context.Background(), slog.LevelWarn) }
func (l *raftLogger) IsError() bool { return l.slog.Enabled(context.Background(), slog.LevelError) }

func (l *raftLogger) ImpliedArgs() []any { return l.args }
func (l *raftLogger) Name() string       { return l.name }

func (l *raftLogger) With(args ...any) hclog.Logger {
	with := *l
	with.slog, with.args = l.slog.With(args...), append(append([]any{}, l.args...), args...)
	return &with
}

func (l *raftLogger) Named(name string) hclog.Logger {
	named := *l
	named.name = name
	return &named
}

func (l *raftLogger) ResetNamed(name string) hclog.Logger { return l.Named(name) }
func (l *raftLogger) SetLevel(hclog.Level)                {}
func (l *raftLogger) GetLevel() hclog.Level               { return hclog.Debug }

func (l *raftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(l.slog.Handler(), slog.LevelDebug)
}

func (l *raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return l.StandardLogger(nil).Writer()
}
