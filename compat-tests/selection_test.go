package compat

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var testTier = flag.String("tier", "", `"smoke" runs the tests of make test, "gate" those of make test-gate, "rest" all but the smoke tier`)

// smokeFiles hold the smoke tier. Their tests need nothing but Go, and pass on a busy machine.
// Tests in any other file belong to `make test-all`.
var smokeFiles = []string{
	"selection_test.go",
	"smoke_test.go",
}

// gateFiles hold the tests of the wire protocol, all of which are in the gate tier.
var gateFiles = []string{
	"handshake_test.go",
	"metadata_test.go",
	"produce_test.go",
	"fetch_test.go",
	"offsets_test.go",
	"oldclients_test.go",
	"groupwire_test.go",
	"txnwire_test.go",
	"sharewire_test.go",
	"securitywire_test.go",
	"link_relay_test.go",
}

// gateTests are the rest of the gate tier, which CI runs after the smoke tier. An entry is a test, or a path to one of its subtests.
//
// The gate covers each feature once, in about eight minutes on two cores. To add a test, remove another or show that there is
// time left. A listed test uses only what `setup.sh gate` installs, and builds no second variant of the product. Client matrices
// shrink to gateClients.
var gateTests = []string{
	// Produce, consume, groups, transactions, compaction
	"TestRoundTripWithKcatAndConsoleTools",
	"TestEveryClientWorksOnThreeNodes",
	"TestRealInputGoesThroughThreeNodes",
	"TestNewGroupProtocolResponsesMatchKafka",
	"TestHangingTransactionsAreFoundAndAborted",
	"TestCompactionKeepsTheLastValueOfEachKey",

	// Share groups, delayed delivery, Kafka Streams, Kafka Connect
	"TestShareGroupFailover",
	"TestKeyOrderThroughLeaderChanges",
	"TestDelaysWithUnchangedClients",
	"TestStreamsGroupCountsEachWordOnce",
	"TestConnectWritesEachLineOnce",

	// Storage: kill -9, syncs, direct writes, a full disk, a failed disk
	"TestThreeKillsUnderLoad",
	"TestEveryAcknowledgedWriteIsSynced",
	"TestPowerCutKeepsAcknowledgedRecords/ext4/direct",
	"TestFullDisk",
	"TestNodeStartsAndDeletesWithoutFreeSpace",
	"TestDiskFailureInCluster",

	// Cluster: quorum membership, roles, reassignment and balancing, fetch from follower, gateway listener
	"TestClusterMembershipCommands",
	"TestDedicatedControllersAndBrokers",
	"TestAutoBalancingOntoNewNode",
	"TestConsumersReadFromTheirOwnRack",
	"TestEveryClientFailsOverBehindGateway",

	// Restarts, elections, moves, credential changes and a pause, under clients with default settings
	"TestRoutineOperations",

	// The client list and the diagnosis of groups, with healthy and faulty applications
	"TestFaultyApplicationsAreNamed",

	// Rolling upgrade and rollback, stored data of the last release
	"TestUpgradeAndRollbackUnderLoad",
	"TestDataDirectoriesOpenInBothReleases",
	"TestIcebergTablesOfEarlierReleasesContinue",

	// Import and links
	"TestKafkaImportAndRollback",
	"TestMigrationFromApacheKafka",
	"TestClientsSurviveSwitches",
	"TestShortLiveSwitchAndReturn",
	"TestReturnOfEarlierReleaseIsFinished",

	// Tiered storage, backup, disaster recovery
	"TestConsumersReadTieredRecords",
	"TestBackupRestoresCluster",
	"TestRehearse/raft",

	// Diskless topics
	"TestDisklessRecordsAndTransactions",

	// Schema registry and Iceberg topics
	"TestSchemaRegistryClients/franz-go",
	"TestRegistrySerializers/confluent-kafka-python",
	"TestRegistrySerializers/python-schema-registry-client",
	"TestRegistryClientTableMatchesItsResultsFile",
	"TestIcebergReaders/transactions",

	// TLS, PLAIN, SCRAM, OAUTHBEARER, delegation tokens, ACLs, quotas, audit log, Kerberos, LDAP
	"TestClientsLogIn",
	"TestRequestAuthorizationMatchesKafka",
	"TestQuotaPrecedence",
	"TestDocumentedSecurityCommands",
	"TestKerberos/franz-go",
	"TestKerberos/kcat",
	"TestCompanyLogins/franz-go",

	// The console and single sign-on, in a browser
	"TestCompanyLogins/browser",
	"TestEveryConsoleChangeIsTried",

	// REST, gRPC, metrics, Kafka's tools and the built-in ones
	"TestDeliveryContract",
	"TestDeliveryCheckerFindsEachViolation",
	"TestDocumentedCurlCommands",
	"TestGRPCExamples/Go",
	"TestClientsPushTheirMetrics",
	"TestKafkaToolsOnThreeNodes",
	"TestBuiltInToolsMatchKafkas/three_nodes",

	// The CLI, server.properties, the systemd unit
	"TestGettingStartedGuide",
	"TestDeploymentGuide",
	"TestSecuredDeploymentGuide",
	"TestSystemdUnitIsValid",
}

// gateClients represent Go, Java and librdkafka in the client matrices of the gate tier.
var gateClients = []string{"franz-go", "kafka-clients-4.4.0", "confluent-kafka"}

func inGate() bool { return *testTier == "gate" }

// selectTier turns -tier into -run or -skip.
func selectTier() error {
	if *testTier == "" {
		return nil
	}
	filter, ok := map[string]string{"smoke": "test.run", "gate": "test.run", "rest": "test.skip"}[*testTier]
	if !ok {
		return fmt.Errorf("-tier=%s: want smoke, gate or rest", *testTier)
	}
	if flag.Lookup(filter).Value.String() != "" {
		return fmt.Errorf("-tier=%s cannot be combined with -%s", *testTier, filter)
	}
	files, err := findTests()
	if err != nil {
		return err
	}
	var paths []string
	if inGate() {
		paths, err = gatePaths(files, gateTests)
	} else {
		paths, err = testsIn(files, smokeFiles)
	}
	if err != nil {
		return fmt.Errorf("-tier=%s: %w", *testTier, err)
	}
	return flag.Set(filter, testPattern(paths))
}

// testPattern returns the value of -run that matches exactly these tests and subtests.
func testPattern(paths []string) string {
	var alternatives []string
	for _, path := range paths {
		alternatives = append(alternatives, "^"+strings.ReplaceAll(regexp.QuoteMeta(path), "/", "$/^")+"$")
	}
	return strings.Join(alternatives, "|")
}

var testDeclaration = regexp.MustCompile(`(?m)^func (Test\w+)\(\w+ \*testing\.T\)`)

// testFile is a source file of this package.
type testFile struct{ name, source string }

// findTests maps each test to the file that declares it.
func findTests() (map[string]testFile, error) {
	names, err := filepath.Glob("*_test.go")
	if err != nil {
		return nil, err
	}
	files := map[string]testFile{}
	for _, name := range names {
		source, err := os.ReadFile(name)
		if err != nil {
			return nil, err
		}
		file := testFile{name, string(source)}
		for _, match := range testDeclaration.FindAllStringSubmatch(file.source, -1) {
			files[match[1]] = file
		}
	}
	return files, nil
}

// testsIn returns the tests that the named files declare.
func testsIn(files map[string]testFile, names []string) ([]string, error) {
	var tests []string
	for _, name := range names {
		before := len(tests)
		for test, file := range files {
			if file.name == name {
				tests = append(tests, test)
			}
		}
		if len(tests) == before {
			return nil, fmt.Errorf("%s has no test", name)
		}
	}
	return tests, nil
}

// gatePaths returns the tests of gateFiles and the listed paths. It rejects a path that is already selected or matches nothing, which
// -run would accept silently. Subtests exist only at run time, so the name of a listed one must be a string literal in the file of its test.
func gatePaths(files map[string]testFile, paths []string) ([]string, error) {
	wireTests, err := testsIn(files, gateFiles)
	errs := []error{err}
	for _, path := range paths {
		names := strings.Split(path, "/")
		file, ok := files[names[0]]
		if !ok {
			errs = append(errs, fmt.Errorf("%s: no such test", path))
			continue
		}
		if slices.Contains(smokeFiles, file.name) || slices.Contains(gateFiles, file.name) {
			errs = append(errs, fmt.Errorf("%s: all tests of %s are already selected", path, file.name))
		}
		for _, subtest := range names[1:] {
			if !strings.Contains(file.source, strconv.Quote(subtest)) {
				errs = append(errs, fmt.Errorf("%s: no subtest %q in %s", path, subtest, file.name))
			}
		}
	}
	return append(wireTests, paths...), errors.Join(errs...)
}

func TestGateListsExistingTests(t *testing.T) {
	files, err := findTests()
	noError(t, err)
	_, err = gatePaths(files, gateTests)
	noError(t, err)
	for _, name := range gateClients {
		clientNamed(t, name)
	}
	for _, path := range []string{"TestRenamed", "TestMain", "TestKerberos/renamed", "TestSmokeFailover", "TestFeatures"} {
		if _, err := gatePaths(files, []string{path}); err == nil {
			t.Errorf("%s is accepted", path)
		}
	}
}
