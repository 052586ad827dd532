package sim

import (
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
)

// The previous release is modelled as a node that supports one level less of streambus.version. It runs this release's code; compat-tests
// run the real binaries.

func isOwnFeature(f controller.FeatureRange) bool { return f.Name == controller.StreambusVersion }

func newestLevel() int16 {
	all := controller.SupportedFeatures()
	return all[slices.IndexFunc(all, isOwnFeature)].Max
}

// features are those that the process supports.
func (l *process) features() []controller.FeatureRange {
	if !l.older {
		return l.newest().FeaturesToRegister()
	}
	all := controller.SupportedFeatures()
	all[slices.IndexFunc(all, isOwnFeature)].Max--
	return all
}

// bootstrapCommand returns the command that creates the cluster. If an operator is going to upgrade the cluster, it is
// the previous release's command.
func (p *plan) bootstrapCommand() controller.CreateCluster {
	c := controller.CreateCluster{ID: [16]byte{1}}
	if !p.operated() {
		return c
	}
	events := controller.NewMachine(controller.NewImage(), p.defaults()).Step(time.Time{}, controller.Input{Command: c}).Records
	for _, e := range events {
		if f, ok := e.(*controller.FeatureChanged); ok && f.Name == controller.StreambusVersion {
			f.Level--
		}
	}
	var err error
	if c.Restored, _, err = controller.NewImage().Replay(events); err != nil {
		panic(err) // a new cluster has an event of the newest level
	}
	return c
}

// releases checks that no node can meet an event that its release does not know.
func (c *checks) releases(next *controller.Image) {
	for _, n := range c.s.nodes[1:] {
		if older := n.older || n.process != nil && n.process.older; older && next.Features()[controller.StreambusVersion] == newestLevel() {
			c.fail("the level was raised while node %d has the release before", n.id)
		}
	}
}
