package health

var (
	disklessUnavailable = &Check{"diskless_unavailable", Critical, "Writes or reads of diskless topics are failing",
		"Repair the cause that is named: the object store, its credentials or its network. Clients retry, and service resumes by itself. " +
			"If a WAL object is lost, put it back, or give up its records with `streambus topic delete-records`", "DisklessUnavailable"}
	storeUnusable = &Check{"store_unusable", Critical, "Leaders cannot use their records in the object store",
		"Follow the remedy that is named for each partition. Its records are kept meanwhile", "StoreUnusable"}
	disklessGCBlocked = &Check{"diskless_gc_blocked", Warning, "Old WAL objects of diskless topics are not being deleted",
		"Start the broker that is named, or reassign its replicas. A quarantined log keeps WAL objects until it is deleted. " +
			"For a partition, check that it has a leader, and for failing uploads and hanging transactions", "DisklessGCBlocked"}
)

// Diskless says what fails for diskless topics on one node. Each field is empty if nothing does.
type Diskless struct {
	WriteError string `json:"writeError,omitempty"`
	ReadError  string `json:"readError,omitempty"`
	GCError    string `json:"gcError,omitempty"`
	// Lost lists the partitions whose reads stop at a missing or corrupt object.
	Lost []Object `json:"lost,omitempty"`
	// GCReplica is the replica that GCError is about, if any.
	GCReplica *Object `json:"gcReplica,omitempty"`
}

func (fs *findings) checkDiskless(n *NodeStatus) {
	fs.addIssues(storeUnusable, n, n.ObjectStores.Faults)
	d := &n.Diskless
	if d.WriteError != "" {
		fs.add(disklessUnavailable, n.object(), "writes: %s", d.WriteError)
	}
	if d.ReadError != "" {
		fs.add(disklessUnavailable, n.object(), "reads: %s", d.ReadError)
	}
	for _, o := range d.Lost {
		fs.add(disklessUnavailable, o, "%s", o.Detail)
	}
	if d.GCReplica != nil {
		fs.add(disklessGCBlocked, *d.GCReplica, "%s", d.GCError)
	} else if d.GCError != "" {
		fs.add(disklessGCBlocked, n.object(), "%s", d.GCError)
	}
}
