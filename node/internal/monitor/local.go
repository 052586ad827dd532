package monitor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/admin/telemetry"
	"github.com/streambus/streambus/admin/telemetry/lag"
	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/internal/concurrency/coalesce"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/extension/icebergstatus"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/health/jobs"
	"github.com/streambus/streambus/internal/health/production"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/node/internal/replicacheck"
	"github.com/streambus/streambus/partition"
)

// Sources are the parts of a running node that its status describes.
type Sources struct {
	Env          env.Env
	Config       *config.Config
	NodeID       int32
	Image        func() *controller.Image
	Dirs         []partition.Dir
	MetadataDir  string // empty if it is one of Dirs
	Certificates func() map[string]time.Time
	// Stalls returns the directories whose writes do not complete. It never blocks.
	Stalls func() []health.Stall
	// Probation returns how long a broker that has withdrawn after a stall must still wait, or 0. It may be nil.
	Probation func() time.Duration
	// TimelineConflict returns why the node may not write to the object store, or "". It may be nil.
	TimelineConflict func() string
	// DeletionsWait returns the conflict marker that keeps the node from deleting objects, or "". It may be nil.
	DeletionsWait func() string
	// IdentityProviders returns the state of the LDAP directories and token issuers. It may be nil.
	IdentityProviders func() []health.IdentityProvider
	// UnknownGroupUsers returns the principals that were recently denied only because their groups are unknown. It may be nil.
	UnknownGroupUsers func() []string
	// Production runs the production checks of this node's configuration. It never blocks, and may be nil.
	Production func() *production.Node
	// LimitUsage returns the used fractions of the limits on clients. It may be nil.
	LimitUsage func() map[string]float64
	// CanGoBack reports whether the node has the files for `import back`. It may be nil.
	CanGoBack func() bool
	// Jobs reports the background jobs. It may be nil.
	Jobs jobs.Source
	// Diskless is nil on a dedicated controller.
	Diskless func() health.Diskless
	// The remaining fields are nil on a dedicated controller.
	Partitions   *partition.Manager
	Lag          *lag.Sampler
	Links        telemetry.LinkFigures
	Iceberg      func() []icebergstatus.Topic
	ReplicaCheck *replicacheck.Service
	// SkippedSchemaRecords and InvalidSchemas are nil without the schema registry.
	SkippedSchemaRecords func() int
	InvalidSchemas       func() (list []health.Object, complete bool)
}

// Local collects the status of this node. It exists from the beginning of startup, so that other nodes can distinguish
// a starting node from an unreachable one.
type Local struct {
	ctx         context.Context
	version     string
	started     time.Time
	sources     atomic.Pointer[Sources] // nil while starting
	collections coalesce.Group          // coalesces requests, so a hung disk blocks only one goroutine
	last        atomic.Pointer[health.NodeStatus]
	diverged    atomic.Pointer[func() bool] // nil until the quorum is open

	progress progress
	jobs     jobWatch

	backupMu    sync.Mutex
	backup      health.Backup
	pointAt     time.Time // the time of the newest restore point; zero unless this node watches them
	pointCause  string
	listing     backup.Listing
	rounds      [2]completedRound // the last one, and the one before
	firstRound  time.Time         // see production.Node
	restorable  time.Time
	lostFrom    time.Time // the oldest restore point that a recently noticed loss affects
	lostNoticed time.Time
}

// completedRound is a backup round that this node has stored. ended has a monotonic reading.
type completedRound struct{ at, ended time.Time }

// newLocal returns a Local that reports "starting" until Attach, and "stopping" once ctx has ended.
func newLocal(ctx context.Context, version string, now time.Time) *Local {
	l := &Local{ctx: ctx, version: version, started: now}
	l.collections = coalesce.Group{Work: l.collect, Go: func(f func()) { go f() }}
	return l
}

// WatchDivergence adds to the status whether the metadata has diverged. It precedes Attach, because such a node cannot finish starting.
func (l *Local) WatchDivergence(diverged func() bool) { l.diverged.Store(&diverged) }

// Attach ends the state "starting".
func (l *Local) Attach(s Sources) { l.sources.Store(&s) }

// Run samples the progress of jobs and replicas until the node ends, so that the first request already sees stalls. Call it after Attach.
func (l *Local) Run() {
	s := l.sources.Load()
	l.jobs.sample(s)
	for env.Sleep(l.ctx, s.Env.Clock, sampleInterval) {
		l.jobs.sample(s)
		if s.Partitions != nil {
			l.progress.sample(s)
		}
	}
}

// ObserveBackup wraps the backup's event handlers, so that they also record the outcome of each round.
func (l *Local) ObserveBackup(next backup.Events) backup.Events {
	events := next
	events.Done = func(at time.Time, bytes int64) {
		next.Done(at, bytes)
		l.backupMu.Lock()
		defer l.backupMu.Unlock()
		l.backup = health.Backup{LastSuccess: at, LateRoundMs: l.lateRound(at).Milliseconds()} // at has a monotonic reading
		if l.firstRound.IsZero() {
			l.firstRound = at
		}
		if s := l.sources.Load(); s != nil {
			l.rounds = [2]completedRound{{at, s.Env.Clock.Now()}, l.rounds[0]}
		}
	}
	events.Listed = func(listing backup.Listing) {
		l.backupMu.Lock()
		defer l.backupMu.Unlock()
		l.listing = listing
	}
	events.Restorable = func(at time.Time) {
		l.backupMu.Lock()
		defer l.backupMu.Unlock()
		l.restorable = at
	}
	events.Lost = l.BackupObjectLost
	events.Failed = func(err error) {
		next.Failed(err)
		l.backupMu.Lock()
		defer l.backupMu.Unlock()
		l.backup.Error = "the last round failed" // err may name topics, which ACLs can hide
	}
	events.RestorePoint = func(at time.Time, cause string) {
		next.RestorePoint(at, cause)
		l.backupMu.Lock()
		defer l.backupMu.Unlock()
		l.pointAt = at
		l.pointCause = cause
	}
	return events
}

// lateRound returns the duration of the round that was due at a time and ends now, if the backup has been late and the round slow. Otherwise
// backup_late would clear at the end of each such round. backupMu is held.
func (l *Local) lateRound(due time.Time) time.Duration {
	s := l.sources.Load()
	if s == nil {
		return 0
	}
	now, interval := s.Env.Clock.Now(), s.Config.Duration("backup.interval.ms")
	took := now.Sub(due)
	if took <= interval || now.Sub(cmp.Or(l.backup.LastSuccess, l.started))-interval <= health.MaxBackupDelay {
		return 0
	}
	return took
}

// Status returns a status that is collected after the call.
func (l *Local) Status(ctx context.Context) health.NodeStatus {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if l.ctx.Err() == nil && l.sources.Load() == nil {
		return l.newStatus(health.NodeStarting)
	}
	if stalls := l.stalls(); len(stalls) > 0 && l.ctx.Err() == nil {
		return l.stalledStatus(stalls)
	}
	measured := make(chan health.ReplicaFaults, 1)
	if l.ctx.Err() == nil {
		go func() { measured <- l.sources.Load().backlogs(ctx) }()
	}
	l.collections.Wait(ctx)
	var backlogs health.ReplicaFaults
	select {
	case backlogs = <-measured:
	case <-ctx.Done():
	case <-l.ctx.Done():
	}
	switch {
	case l.ctx.Err() != nil:
		return l.newStatus(health.NodeStopping)
	case ctx.Err() != nil:
		return timedOut(statusTimeout)
	}
	status := *l.last.Load()
	status.ReplicaFaults.Behind = backlogs.Behind
	status.ReplicaFaults.Lagging = backlogs.Lagging
	return status
}

func (l *Local) stalls() []health.Stall {
	if s := l.sources.Load(); s != nil && s.Stalls != nil {
		return s.Stalls()
	}
	return nil
}

// probation returns how much longer the probation after a disk stall keeps the broker out of service, or 0.
func (l *Local) probation() time.Duration {
	s := l.sources.Load()
	if s == nil || s.Probation == nil {
		return 0
	}
	if b, ok := s.Image().Broker(s.NodeID); !ok || !b.ShuttingDown {
		return 0
	}
	return s.Probation()
}

// stalledStatus collects nothing, because any lock of the storage engine may be held by a write that hangs.
func (l *Local) stalledStatus(stalls []health.Stall) health.NodeStatus {
	status := l.newStatus(health.NodeUp)
	status.Stalls = stalls
	for _, s := range stalls {
		status.Disks = append(status.Disks, health.Disk{Path: s.Path, State: health.DiskStalled})
	}
	status.Unchecked = []string{"no status of its other disks, groups and background work while a disk is stalled"}
	return status
}

func (l *Local) newStatus(state health.NodeState) health.NodeStatus {
	status := health.NodeStatus{Node: health.Node{State: state, Version: l.version, StartedAt: l.started.UTC()}}
	if diverged := l.diverged.Load(); diverged != nil {
		status.ReplicaFaults.MetadataDiverged = (*diverged)()
	}
	return status
}

func (l *Local) collect() {
	if l.ctx.Err() != nil {
		return
	}
	s := l.sources.Load()
	status := l.newStatus(health.NodeUp)
	status.ControllerRole = slices.Contains(s.Config.List("process.roles"), "controller")
	status.CanGoBack = s.CanGoBack != nil && s.CanGoBack()
	status.Backup = l.backupStatus(s)
	jobStatuses := l.jobs.sample(s)
	status.StalledJobs = stalledJobs(jobStatuses)
	status.LaggingJobs = laggingJobs(jobStatuses)
	status.OverdueDeletions = map[string]int{}
	for i := range s.Dirs {
		s.addDisk(&status, &s.Dirs[i])
	}
	s.addMetadataDisk(&status)
	expiry := s.Certificates()
	for _, listener := range slices.Sorted(maps.Keys(expiry)) {
		status.Certificates = append(status.Certificates, health.Certificate{Listener: listener, ExpiresAt: expiry[listener].UTC()})
	}
	if s.Partitions != nil {
		status.StalledReplicas, status.HangingTransactions = l.progress.sample(s)
		s.addLeaderFaults(&status.ReplicaFaults)
		status.ReplicaFaults.Suspended = s.suspendedPartitions()
		status.ReplicaFaults.Probation = l.probation()
		s.addSlowDisks(&status)
		status.SyncWait = syncWaitOf(s.Partitions.SyncWait())
		s.addTiering(&status)
		status.SchemaRegistry.ConfigIssue = s.schemaRegistryIssue()
		s.Links(func(name string, lag wire.LinkLag, _ int64, problems int) {
			behind := time.Duration(lag.SecondsBehind * float64(time.Second))
			status.Links = append(status.Links, health.Link{
				Name: name, Lag: behind, Stalled: lag.Stalled, Problems: problems, LateWrites: lag.LateWrites, GoingBack: s.Image().GoingBack(),
				HidesInternalTopics: lag.HidesInternalTopics, Expiring: lag.Expiring, FirstCopy: lag.FirstCopy,
				AccessCommands: lag.AccessCommands, ConflictingGroups: lag.ConflictingGroups,
			})
		})
		s.addGroups(l.ctx, &status)
	}
	if s.LimitUsage != nil {
		status.LimitUsage = s.LimitUsage()
	}
	if s.Diskless != nil {
		status.Diskless = s.Diskless()
	}
	if s.IdentityProviders != nil {
		status.IdentityProviders = s.IdentityProviders()
	}
	if s.UnknownGroupUsers != nil {
		status.UnknownGroupUsers = s.UnknownGroupUsers()
	}
	if s.DeletionsWait != nil {
		status.ObjectStores.DeletionsWait = s.DeletionsWait()
	}
	if s.TimelineConflict != nil {
		status.ObjectStores.TimelineConflict = s.TimelineConflict()
	}
	if s.Iceberg != nil {
		status.ObjectStores.IcebergTables = icebergTables(s.Iceberg(), s.Env.Clock.Now())
	}
	if s.ReplicaCheck != nil {
		status.ReplicaFaults.Differing = s.ReplicaCheck.Findings()
		status.Compared = s.ReplicaCheck.Compared()
	}
	if s.SkippedSchemaRecords != nil {
		status.SchemaRegistry.SkippedRecords = s.SkippedSchemaRecords()
	}
	if s.InvalidSchemas != nil {
		var complete bool
		if status.SchemaRegistry.InvalidSchemas, complete = s.InvalidSchemas(); !complete {
			status.Unchecked = append(status.Unchecked, "stored schemas: the schema registry is still parsing them")
		}
	}
	status.MetadataIndex = s.Image().LastIndex()
	l.last.Store(&status)
}

// BackupObjectLost records that the store has lost an object that restore points from a time on may need.
func (l *Local) BackupObjectLost(from time.Time) {
	l.backupMu.Lock()
	defer l.backupMu.Unlock()
	if !l.reportsLoss() || from.Before(l.lostFrom) {
		l.lostFrom = from
	}
	l.lostNoticed = cmp.Or(l.backup.LastSuccess, l.started)
}

// lossReportTime is how long rounds must succeed before health no longer reports a lost backup object.
const lossReportTime = 24 * time.Hour

// reportsLoss is called with backupMu held.
func (l *Local) reportsLoss() bool {
	return !l.lostNoticed.IsZero() && l.backup.LastSuccess.Sub(l.lostNoticed) < lossReportTime
}

func (l *Local) backupStatus(s *Sources) *health.Backup {
	if !s.Config.Bool("backup.enable") {
		return nil
	}
	l.backupMu.Lock()
	b := l.backup
	if l.reportsLoss() {
		b.LostFrom = l.lostFrom.UTC()
	}
	if previous := l.rounds[1]; !previous.at.IsZero() {
		b.PreviousRound = &health.BackupRound{At: previous.at.UTC(), EndedAgeMs: s.Env.Clock.Now().Sub(previous.ended).Milliseconds()}
	}
	l.backupMu.Unlock()
	b.AgeMs = s.Env.Clock.Now().Sub(cmp.Or(b.LastSuccess, l.started)).Milliseconds()
	b.LastSuccess = b.LastSuccess.UTC()
	b.IntervalMs = s.Config.Duration("backup.interval.ms").Milliseconds()
	b.RestorePoint = l.restorePoint(s)
	return &b
}

func (l *Local) restorePoint(s *Sources) *health.RestorePoint {
	l.backupMu.Lock()
	defer l.backupMu.Unlock()
	if l.pointAt.IsZero() {
		return nil
	}
	maxAge := s.Config.Duration("backup.interval.ms") + min(health.MaxBackupDelay, s.Config.Duration("backup.retention.ms"))
	now := s.Env.Clock.Now()
	point := &health.RestorePoint{AgeMs: now.Sub(l.pointAt).Milliseconds(), MaxAgeMs: maxAge.Milliseconds(), Cause: l.pointCause}
	if began := l.listing.Began; !began.IsZero() {
		point.Listing = &health.RoundListing{After: l.listing.After.UTC(), Before: began.UTC(), AgeMs: now.Sub(began).Milliseconds(), Writers: l.listing.Writers}
	}
	return point
}

func (s *Sources) addDisk(status *health.NodeStatus, dir *partition.Dir) {
	if err := dir.Failed(); err != nil {
		status.Disks = append(status.Disks, health.Disk{Path: dir.Absolute(), State: health.DiskFailed, Error: err.Error()})
		return
	}
	stats := dir.Engine.Stats()
	free, total, err := s.Env.FS.Usage(dir.Path)
	d := health.Disk{
		Path: dir.Absolute(), State: health.DiskOK, FreeBytes: int64(free), TotalBytes: int64(total),
		LogBytes: stats.Size, CompactionBacklogBytes: stats.Backlog.Clean + stats.Backlog.Reclaim,
	}
	status.OverdueDeletions[d.Path] = stats.Backlog.OverdueFiles
	if stats.IndexCorrupt {
		status.CorruptIndexes = append(status.CorruptIndexes, d.Path)
	}
	faults := dir.Engine.FileFaults()
	status.CorruptFiles = withFiles(status.CorruptFiles, d.Path, faults.Corrupt)
	status.SetAsideFiles = withFiles(status.SetAsideFiles, d.Path, faults.SetAside)
	if stats.ScrubLate {
		status.LateScrubs = append(status.LateScrubs, d.Path)
	}
	switch {
	case stats.Full:
		d.State = health.DiskFull
	case err != nil:
		d.State = health.DiskUnknown
		d.Error = err.Error()
	case d.Filling(dir.Engine.Disk().Reserve):
		d.State = health.DiskFilling
	}
	status.Disks = append(status.Disks, d)
}

// withFiles adds the files of a directory, unless there are none.
func withFiles(all map[string][]string, dir string, files []string) map[string][]string {
	if len(files) == 0 {
		return all
	}
	if all == nil {
		all = map[string][]string{}
	}
	all[dir] = files
	return all
}

// addMetadataDisk lists a separate metadata.log.dir only while it is filling, because its space is not available to logs.
func (s *Sources) addMetadataDisk(status *health.NodeStatus) {
	if s.MetadataDir == "" {
		return
	}
	free, total, err := s.Env.FS.Usage(s.MetadataDir)
	d := health.Disk{Path: s.MetadataDir, State: health.DiskFilling, FreeBytes: int64(free), TotalBytes: int64(total)}
	if err == nil && d.Filling(0) {
		status.Disks = append(status.Disks, d)
	}
}

func (s *Sources) addTiering(status *health.NodeStatus) {
	if !s.Config.Bool("remote.log.storage.system.enable") {
		return
	}
	total := &health.Tiering{}
	for _, t := range s.Partitions.TopicTraffic() {
		if t.Store == nil {
			continue
		}
		total.RemoteBytes += int64(t.Store.Bytes)
		total.RemoteObjects += int64(t.Store.Objects)
		total.PendingBytes += int64(t.Store.WaitingBytes)
		total.FailingPartitions += int(t.Store.Failing)
		if t.Store.Failing+t.Store.Unavailable > 0 {
			status.TieredTopics = append(status.TieredTopics, health.TieredTopic{Name: t.Topic, Failing: int(t.Store.Failing), Unavailable: int(t.Store.Unavailable)})
		}
	}
	status.Tiering = total
	status.ObjectStores.Faults = s.storeFaults()
}

// schemaRegistryIssue describes a misconfiguration of the schema registry, or returns "". It does not name the
// validated topic, because ACLs can hide it.
func (s *Sources) schemaRegistryIssue() string {
	image := s.Image()
	if s.Config.String("schema.registry.listener") == "" {
		for t := range image.Topics() {
			if topicconfig.ValidationOf(image.Config(controller.TopicConfig, t.Name)).Enabled() {
				return "rejects all records of topics with schema validation, because it has no schema.registry.listener"
			}
		}
	} else if _, ok := image.Topic(topicconfig.Topic); ok && !topicconfig.Compacted(image.Config(controller.TopicConfig, topicconfig.Topic)) {
		return "retention can delete schemas, because " + topicconfig.Topic + " is not compacted"
	}
	return ""
}
