package ui

import (
	"strings"
	"unicode/utf8"
)

// tone is the color of a badge or banner. Its value is a CSS class.
type tone string

const (
	good    tone = "good"
	warn    tone = "warn"
	bad     tone = "bad"
	info    tone = "info"
	neutral tone = "neutral"
)

// toneOf returns the color for a severity, or for the state of a node, disk, group, transaction or Iceberg table.
func toneOf(state string) tone {
	switch strings.ToLower(state) {
	case "healthy", "passed", "up", "running", "stable", "completecommit":
		return good
	case "warning", "starting", "stopping", "fenced", "filling", "preparingrebalance", "completingrebalance", "assigning", "reconciling", "notready":
		return warn
	case "critical", "problem", "unreachable", "missing", "full", "stalled", "failing", "failed", "dead":
		return bad
	case "info", "ongoing":
		return info
	}
	return neutral
}

func badge(t tone, label string) cell { return cell{Text: label, Badge: t} }

// stateBadge shows a state as the API reports it.
func stateBadge(state string) cell {
	switch state {
	case "ok":
		state = "healthy"
	case "silent":
		state = "unreachable"
	}
	return badge(toneOf(state), capitalized(state))
}

func capitalized(s string) string {
	_, size := utf8.DecodeRuneInString(s)
	return strings.ToUpper(s[:size]) + s[size:]
}
