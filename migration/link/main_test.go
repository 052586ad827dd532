package link_test

import (
	"testing"

	"github.com/streambus/streambus/internal/testing/invariants"
)

func TestMain(m *testing.M) {
	invariants.Enabled = true
	m.Run()
}
