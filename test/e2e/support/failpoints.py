"""The build with failpoints and the protocol it speaks (gofail's), for the tests that let a server die."""
import http.client
import os

from harness import ROOT, built, equal, free_port

ETCD = os.path.join(os.environ.get("ETCDC_FAILPOINTS", os.path.join(ROOT, "build/asan")), "etcd")
POINTS = ["afterCommit", "afterStartDBTxn", "afterWritebackBuf", "applyAfterOpenSnapshot", "applyBeforeOpenSnapshot",
          "beforeApplyOneConfChange", "beforeCheckpointInLeaseRenew", "beforeCommit", "beforeSendWatchResponse",
          "beforeStartDBTxn", "beforeSyncDataPages", "beforeSyncMetaPage", "beforeWritebackBuf",
          "commitAfterPreCommitHook", "commitBeforePreCommitHook", "compactAfterAcquiredBatchTxLock",
          "compactAfterCommitBatch", "compactAfterCommitScheduledCompact", "compactAfterSetFinishedCompact",
          "compactBeforeCommitBatch", "compactBeforeCommitScheduledCompact", "compactBeforeSetFinishedCompact",
          "defragBeforeCopy", "defragBeforeRename", "raftAfterApplySnap", "raftAfterSave", "raftAfterSaveSnap",
          "raftAfterWALRelease", "raftBeforeApplySnap", "raftBeforeFollowerSend", "raftBeforeLeaderSend",
          "raftBeforeSave", "raftBeforeSaveSnap", "raftBeforeWALSaveSnaphot"]
IN_DEFRAG = ["defragBeforeCopy", "defragBeforeRename"]  # passed when somebody asks for one
AT_FOUNDING = ["beforeApplyOneConfChange"]  # passed only when a member joins or a log is replayed
BY_CLIENTS = ["beforeCheckpointInLeaseRenew", "beforeSendWatchResponse"]  # passed for leases and watchers
# Passed by a member that gets the database of its leader.
IN_SNAPSHOT = ["raftBeforeSaveSnap", "raftAfterSaveSnap", "applyBeforeOpenSnapshot", "applyAfterOpenSnapshot",
               "raftBeforeApplySnap", "raftAfterApplySnap", "raftAfterWALRelease"]
ON_FOLLOWERS = ["raftBeforeFollowerSend"]
# Passed by a lone member that is written to.
UNDER_LOAD = [point for point in POINTS
              if point not in IN_DEFRAG + AT_FOUNDING + BY_CLIENTS + IN_SNAPSHOT + ON_FOLLOWERS]


def need_build():
    built(ETCD)


class Failpoints:
    """gofail's protocol, spoken to one server."""

    def __init__(self):
        self.port = free_port()

    def call(self, method, path, body=None):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(method, path, body)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    def arm(self, point, terms):
        """The server may have died of it before it could answer."""
        try:
            equal(self.call("PUT", "/" + point, terms)[0], 204)
        except (ConnectionError, http.client.HTTPException):
            pass
