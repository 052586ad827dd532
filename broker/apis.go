package broker

// handler handles one request. It runs on the connection's reader goroutine, in arrival order. It must ensure that the
// request is completed exactly once, with reply, replyChunks, noReply, fail or one of their variants. That may happen
// before the handler returns, or later on any goroutine.
type handler func(s *Server, r *request)

// api is one entry of the API table.
type api struct {
	key        int16
	name       string
	minVersion int16
	maxVersion int16
	handle     handler
	// pipelined allows the connection's next request to start before this one has completed. The handler must not block
	// for long, because it holds up the reader. Without the flag, the request runs alone on its connection, as every
	// request does in Kafka, and its handler may block, for example on a Raft commit.
	pipelined bool
	// changes marks requests that modify the cluster, which the audit log records. internal/changes must be able to
	// describe them.
	changes bool
	// needs lists the ACLs that the request requires; see authorize.go.
	needs aclRule
}

// maxAPIKey is an upper bound on the API keys of Kafka 4.4 and of kmsg.
const maxAPIKey = 127

// apis is the API table. It drives dispatch and the ApiVersions response, so an API without an entry is not served.
// Each entry has a handler file NN_name.go. The version ranges are those of Apache Kafka 4.4.0, plus the older versions
// that old clients and devices still send.
var apis = []api{
	{key: 0, name: "Produce", minVersion: 0, maxVersion: 13, handle: handleProduce, pipelined: true,
		needs: eachResource(writeTransactionalID, writeTopic)},
	{key: 1, name: "Fetch", minVersion: 0, maxVersion: 18, handle: handleFetch, pipelined: true,
		needs: eachResource(readTopic, clusterAction)},
	{key: 2, name: "ListOffsets", minVersion: 0, maxVersion: 11, handle: handleListOffsets,
		needs: eachResource(describeTopic)},
	{key: 3, name: "Metadata", minVersion: 0, maxVersion: 13, handle: handleMetadata,
		needs: eachResource(describeTopic, createOnCluster, createTopic)},
	{key: 8, name: "OffsetCommit", minVersion: 0, maxVersion: 10, handle: handleOffsetCommit, pipelined: true,
		needs: eachResource(readGroup, readTopic)},
	{key: 9, name: "OffsetFetch", minVersion: 0, maxVersion: 10, handle: handleOffsetFetch, pipelined: true,
		needs: eachResource(describeGroup, describeTopic)},
	{key: 10, name: "FindCoordinator", minVersion: 0, maxVersion: 6, handle: handleFindCoordinator,
		needs: eachResource(describeGroup, describeTransactionalID, clusterAction)},
	{key: 11, name: "JoinGroup", minVersion: 0, maxVersion: 9, handle: handleJoinGroup,
		needs: eachResource(readGroup)},
	{key: 12, name: "Heartbeat", minVersion: 0, maxVersion: 4, handle: handleHeartbeat, pipelined: true,
		needs: eachResource(readGroup)},
	{key: 13, name: "LeaveGroup", minVersion: 0, maxVersion: 5, handle: handleLeaveGroup,
		needs: eachResource(readGroup)},
	{key: 14, name: "SyncGroup", minVersion: 0, maxVersion: 5, handle: handleSyncGroup,
		needs: eachResource(readGroup)},
	{key: 15, name: "DescribeGroups", minVersion: 0, maxVersion: 6, handle: handleDescribeGroups,
		needs: eachResource(describeGroup)},
	{key: 16, name: "ListGroups", minVersion: 0, maxVersion: 5, handle: handleListGroups,
		needs: eachResource(describeCluster, describeGroup)},
	{key: 17, name: "SaslHandshake", minVersion: 0, maxVersion: 1, handle: handleSASLHandshake,
		needs: noPermission},
	{key: 18, name: "ApiVersions", minVersion: 0, maxVersion: 5, handle: handleAPIVersions,
		needs: noPermission},
	{key: 19, name: "CreateTopics", minVersion: 0, maxVersion: 7, handle: handleCreateTopics, changes: true,
		needs: eachResource(createOnCluster, createTopic, describeTopicConfigs)},
	{key: 20, name: "DeleteTopics", minVersion: 0, maxVersion: 6, handle: handleDeleteTopics, changes: true,
		needs: eachResource(deleteOnCluster, deleteTopic, describeTopic)},
	{key: 21, name: "DeleteRecords", minVersion: 0, maxVersion: 2, handle: handleDeleteRecords, changes: true,
		needs: eachResource(deleteTopic)},
	{key: 22, name: "InitProducerId", minVersion: 0, maxVersion: 5, handle: handleInitProducerID,
		needs: eachResource(writeTransactionalID, idempotentWrite, writeTopic)},
	{key: 23, name: "OffsetForLeaderEpoch", minVersion: 0, maxVersion: 4, handle: handleOffsetForLeaderEpoch,
		needs: eachResource(clusterAction, describeTopic)},
	{key: 24, name: "AddPartitionsToTxn", minVersion: 0, maxVersion: 5, handle: handleAddPartitionsToTxn, pipelined: true,
		needs: eachResource(writeTransactionalID, writeTopic, clusterAction)},
	{key: 25, name: "AddOffsetsToTxn", minVersion: 0, maxVersion: 4, handle: handleAddOffsetsToTxn, pipelined: true,
		needs: eachResource(writeTransactionalID, readGroup)},
	{key: 26, name: "EndTxn", minVersion: 0, maxVersion: 5, handle: handleEndTxn, pipelined: true,
		needs: eachResource(writeTransactionalID)},
	{key: 27, name: "WriteTxnMarkers", minVersion: 1, maxVersion: 2, handle: handleWriteTxnMarkers, pipelined: true,
		needs: eachResource(alterCluster, clusterAction)},
	{key: 28, name: "TxnOffsetCommit", minVersion: 0, maxVersion: 6, handle: handleTxnOffsetCommit, pipelined: true,
		needs: eachResource(writeTransactionalID, readGroup, readTopic)},
	{key: 29, name: "DescribeAcls", minVersion: 0, maxVersion: 3, handle: handleDescribeACLs,
		needs: onCluster(describeCluster)},
	{key: 30, name: "CreateAcls", minVersion: 0, maxVersion: 3, handle: handleCreateACLs, changes: true,
		needs: eachResource(alterCluster)},
	{key: 31, name: "DeleteAcls", minVersion: 0, maxVersion: 3, handle: handleDeleteACLs, changes: true,
		needs: eachResource(alterCluster)},
	{key: 32, name: "DescribeConfigs", minVersion: 0, maxVersion: 4, handle: handleDescribeConfigs,
		needs: eachResource(describeTopicConfigs, describeGroupConfigs, describeBrokerConfigs)},
	{key: 33, name: "AlterConfigs", minVersion: 0, maxVersion: 2, handle: handleAlterConfigs, changes: true,
		needs: eachResource(alterTopicConfigs, alterGroupConfigs, alterBrokerConfigs)},
	{key: 34, name: "AlterReplicaLogDirs", minVersion: 0, maxVersion: 2, handle: handleAlterReplicaLogDirs, changes: true,
		needs: eachResource(alterCluster)},
	{key: 35, name: "DescribeLogDirs", minVersion: 0, maxVersion: 5, handle: handleDescribeLogDirs,
		needs: onCluster(describeCluster)},
	{key: 36, name: "SaslAuthenticate", minVersion: 0, maxVersion: 2, handle: handleSASLAuthenticate,
		needs: noPermission},
	{key: 37, name: "CreatePartitions", minVersion: 0, maxVersion: 3, handle: handleCreatePartitions, changes: true,
		needs: eachResource(alterTopic)},
	{key: 38, name: "CreateDelegationToken", minVersion: 0, maxVersion: 3, handle: handleCreateDelegationToken, changes: true,
		needs: eachResource(createUserTokens)},
	{key: 39, name: "RenewDelegationToken", minVersion: 0, maxVersion: 2, handle: handleRenewDelegationToken, changes: true,
		needs: noPermission},
	{key: 40, name: "ExpireDelegationToken", minVersion: 0, maxVersion: 2, handle: handleExpireDelegationToken, changes: true,
		needs: noPermission},
	{key: 41, name: "DescribeDelegationToken", minVersion: 0, maxVersion: 3, handle: handleDescribeDelegationToken,
		needs: eachResource(describeToken, describeTokensOf)},
	{key: 42, name: "DeleteGroups", minVersion: 0, maxVersion: 3, handle: handleDeleteGroups, changes: true,
		needs: eachResource(deleteGroup)},
	{key: 43, name: "ElectLeaders", minVersion: 0, maxVersion: 2, handle: handleElectLeaders, changes: true,
		needs: onCluster(alterCluster)},
	{key: 44, name: "IncrementalAlterConfigs", minVersion: 0, maxVersion: 1, handle: handleIncrementalAlterConfigs, changes: true,
		needs: eachResource(alterTopicConfigs, alterGroupConfigs, alterBrokerConfigs)},
	{key: 45, name: "AlterPartitionReassignments", minVersion: 0, maxVersion: 1, handle: handleAlterPartitionReassignments, changes: true,
		needs: onCluster(alterCluster)},
	{key: 46, name: "ListPartitionReassignments", minVersion: 0, maxVersion: 0, handle: handleListPartitionReassignments,
		needs: onCluster(describeCluster)},
	{key: 47, name: "OffsetDelete", minVersion: 0, maxVersion: 0, handle: handleOffsetDelete, changes: true,
		needs: eachResource(deleteGroup, readTopic)},
	{key: 48, name: "DescribeClientQuotas", minVersion: 0, maxVersion: 1, handle: handleDescribeClientQuotas,
		needs: onCluster(describeBrokerConfigs)},
	{key: 49, name: "AlterClientQuotas", minVersion: 0, maxVersion: 1, handle: handleAlterClientQuotas, changes: true,
		needs: onCluster(alterBrokerConfigs)},
	{key: 50, name: "DescribeUserScramCredentials", minVersion: 0, maxVersion: 0, handle: handleDescribeUserSCRAMCredentials,
		needs: onCluster(describeCluster)},
	{key: 51, name: "AlterUserScramCredentials", minVersion: 0, maxVersion: 0, handle: handleAlterUserSCRAMCredentials, changes: true,
		needs: eachResource(alterCluster)},
	{key: 55, name: "DescribeQuorum", minVersion: 0, maxVersion: 2, handle: handleDescribeQuorum,
		needs: onCluster(describeCluster)},
	{key: 57, name: "UpdateFeatures", minVersion: 0, maxVersion: 2, handle: handleUpdateFeatures, changes: true,
		needs: onCluster(alterCluster)},
	{key: 60, name: "DescribeCluster", minVersion: 0, maxVersion: 2, handle: handleDescribeCluster,
		needs: noPermission},
	{key: 61, name: "DescribeProducers", minVersion: 0, maxVersion: 0, handle: handleDescribeProducers,
		needs: eachResource(readTopic)},
	{key: 64, name: "UnregisterBroker", minVersion: 0, maxVersion: 0, handle: handleUnregisterBroker, changes: true,
		needs: onCluster(alterCluster)},
	{key: 65, name: "DescribeTransactions", minVersion: 0, maxVersion: 0, handle: handleDescribeTransactions,
		needs: eachResource(describeTransactionalID, describeTopic)},
	{key: 66, name: "ListTransactions", minVersion: 0, maxVersion: 2, handle: handleListTransactions,
		needs: eachResource(describeTransactionalID)},
	{key: 68, name: "ConsumerGroupHeartbeat", minVersion: 0, maxVersion: 1, handle: handleConsumerGroupHeartbeat, pipelined: true,
		needs: eachResource(readGroup, describeTopic)},
	{key: 69, name: "ConsumerGroupDescribe", minVersion: 0, maxVersion: 1, handle: handleConsumerGroupDescribe,
		needs: eachResource(describeGroup, describeTopic)},
	{key: 71, name: "GetTelemetrySubscriptions", minVersion: 0, maxVersion: 0, handle: handleGetTelemetrySubscriptions,
		needs: noPermission},
	{key: 72, name: "PushTelemetry", minVersion: 0, maxVersion: 0, handle: handlePushTelemetry,
		needs: noPermission},
	{key: 74, name: "ListConfigResources", minVersion: 0, maxVersion: 1, handle: handleListConfigResources,
		needs: onCluster(describeBrokerConfigs)},
	{key: 75, name: "DescribeTopicPartitions", minVersion: 0, maxVersion: 0, handle: handleDescribeTopicPartitions,
		needs: eachResource(describeTopic)},
	{key: 76, name: "ShareGroupHeartbeat", minVersion: 1, maxVersion: 1, handle: handleShareGroupHeartbeat, pipelined: true,
		needs: eachResource(readGroup, describeTopic)},
	{key: 77, name: "ShareGroupDescribe", minVersion: 1, maxVersion: 1, handle: handleShareGroupDescribe,
		needs: eachResource(describeGroup, describeTopic)},
	{key: 78, name: "ShareFetch", minVersion: 1, maxVersion: 2, handle: handleShareFetch, pipelined: true,
		needs: eachResource(readGroup, readTopic)},
	{key: 79, name: "ShareAcknowledge", minVersion: 1, maxVersion: 2, handle: handleShareAcknowledge, pipelined: true,
		needs: eachResource(readGroup, readTopic)},
	{key: 80, name: "AddRaftVoter", minVersion: 0, maxVersion: 1, handle: handleAddRaftVoter, changes: true,
		needs: onCluster(alterCluster)},
	{key: 81, name: "RemoveRaftVoter", minVersion: 0, maxVersion: 0, handle: handleRemoveRaftVoter, changes: true,
		needs: onCluster(alterCluster)},
	{key: 83, name: "InitializeShareGroupState", minVersion: 0, maxVersion: 0, handle: handleInitializeShareGroupState, pipelined: true,
		needs: onCluster(clusterAction)},
	{key: 84, name: "ReadShareGroupState", minVersion: 0, maxVersion: 0, handle: handleReadShareGroupState, pipelined: true,
		needs: onCluster(clusterAction)},
	{key: 85, name: "WriteShareGroupState", minVersion: 0, maxVersion: 1, handle: handleWriteShareGroupState, pipelined: true,
		needs: onCluster(clusterAction)},
	{key: 86, name: "DeleteShareGroupState", minVersion: 0, maxVersion: 0, handle: handleDeleteShareGroupState, pipelined: true,
		needs: onCluster(clusterAction)},
	{key: 87, name: "ReadShareGroupStateSummary", minVersion: 0, maxVersion: 1, handle: handleReadShareGroupStateSummary, pipelined: true,
		needs: onCluster(clusterAction)},
	{key: 88, name: "StreamsGroupHeartbeat", minVersion: 0, maxVersion: 1, handle: handleStreamsGroupHeartbeat, pipelined: true,
		needs: eachResource(readGroup, describeTopic, createOnCluster, createTopic)},
	{key: 89, name: "StreamsGroupDescribe", minVersion: 0, maxVersion: 1, handle: handleStreamsGroupDescribe,
		needs: eachResource(describeGroup, describeTopic)},
	{key: 90, name: "DescribeShareGroupOffsets", minVersion: 0, maxVersion: 1, handle: handleDescribeShareGroupOffsets,
		needs: eachResource(describeGroup, describeTopic)},
	{key: 91, name: "AlterShareGroupOffsets", minVersion: 0, maxVersion: 0, handle: handleAlterShareGroupOffsets, changes: true,
		needs: eachResource(readGroup, readTopic)},
	{key: 92, name: "DeleteShareGroupOffsets", minVersion: 0, maxVersion: 0, handle: handleDeleteShareGroupOffsets, changes: true,
		needs: eachResource(deleteGroup, readTopic)},
	{key: 93, name: "StreamsGroupTopologyDescriptionUpdate", minVersion: 0, maxVersion: 0, handle: handleStreamsGroupTopologyDescriptionUpdate,
		needs: eachResource(readGroup)},
	{key: 94, name: "UnregisterController", minVersion: 0, maxVersion: 0, handle: handleUnregisterController, changes: true,
		needs: onCluster(alterCluster)},
}

// api returns the table entry for an API key, or nil if it is not served.
func (s *Server) api(key int16) *api {
	if key < 0 || key > maxAPIKey {
		return nil
	}
	return s.table[key]
}
