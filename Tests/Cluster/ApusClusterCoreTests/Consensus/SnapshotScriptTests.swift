#if SYSTEM_TIER
import TestTiers
import Testing

@Suite("Scripted snapshots", .systemTier)
struct SnapshotScriptTests {
    /// Each snapshot chunk is acknowledged, and a lost chunk is resent. Log replication then resumes.
    @Test("A lagging follower receives a snapshot")
    func laggingFollowerReceivesSnapshot() {
        expect(
            """
            > cluster 3
            > elect 1
            1 leads t2
            > isolate 3
            > propose 1 a b c d e
            1 accepts a as 2/3
            1 accepts b as 2/4
            1 accepts c as 2/5
            1 accepts d as 2/6
            1 accepts e as 2/7
            > quietly settle
            > compact 1
            > propose 1 f
            1 accepts f as 2/8
            > quietly settle
            > heal
            > tick 1
            > pass 1>2 2>1
            > deliver 1>3 3>1 1>3 3>1
            1>3 t2 append after 2/7 [] commit 8
            3>1 t2 rejected 7, hint 2/2
            1>3 t2 snapshot 2/7 bytes 0+16 of 40
            3>1 t2 received 16 of 2/7
            > drop 1>3
            > tick 1 2
            > pass 1>2 2>1
            > deliver 1>3 3>1
            1>3 t2 snapshot 2/7 bytes 16+0 of 40
            1>3 t2 snapshot 2/7 bytes 16+0 of 40
            3>1 t2 received 16 of 2/7
            3>1 t2 received 16 of 2/7
            > deliver
            1>3 t2 snapshot 2/7 bytes 16+16 of 40
            3>1 t2 received 32 of 2/7
            1>3 t2 snapshot 2/7 bytes 32+8 of 40
            3 restores 2/7
            3>1 t2 accepted 7
            1>3 t2 append after 2/7 [2/8 f] commit 8
            3 applies 2/8 f
            3>1 t2 accepted 8
            > restart 3
            > show
            1 leads t2 leader 1 last 2/8 durable 8 commit 8 members(1 2 3)
            2 follows t2 leader 1 last 2/8 durable 8 commit 8 members(1 2 3)
            3 follows t2 leader - last 2/8 durable 8 commit 7 members(1 2 3)
            """)
    }

    /// A snapshot is neither acknowledged nor applied until it is durable.
    @Test("A snapshot takes effect only after it is durable")
    func aSnapshotCountsOnceItIsOnDisk() {
        expect(
            """
            > cluster 1 1
            > timeout 1
            1 stands t2
            1 leads t2
            1 applies 2/2 noop
            > propose 1 a b c d
            1 accepts a as 2/3
            1 accepts b as 2/4
            1 accepts c as 2/5
            1 accepts d as 2/6
            1 applies 2/3 a
            1 applies 2/4 b
            1 applies 2/5 c
            1 applies 2/6 d
            > compact 1
            > add 1 2
            1 accepts add 2 as 2/7
            1 applies 2/7 members(1 + 2)
            > deliver 1>2 2>1 1>2 2>1 1>2 2>1
            1>2 t2 append after 2/7 [] commit 6
            2 follows t2
            2>1 t2 rejected 7, hint 0/0
            1>2 t2 snapshot 2/6 bytes 0+16 of 40
            2>1 t2 received 16 of 2/6
            1>2 t2 snapshot 2/6 bytes 16+16 of 40
            2>1 t2 received 32 of 2/6
            > hold 2
            > deliver 1>2
            1>2 t2 snapshot 2/6 bytes 32+8 of 40
            > deliver 2>1
            > show 2
            2 follows t2 leader 1 last 2/6 durable 0 commit 6 members(1)
            > crash 2
            > restart 2
            > show 2
            2 follows t2 leader - last 0/0 durable 0 commit 0 members()
            > tick 1
            > settle
            > tick 1
            > settle
            2 restores 2/6
            2 applies 2/7 members(1 + 2)
            > tick 1
            > settle
            > show 2
            2 follows t2 leader 1 last 2/7 durable 7 commit 7 members(1 + 2)
            """)
    }

    /// Compaction retains the last few entries, so a follower that is slightly behind can catch up from the
    /// log.
    @Test("A short lag needs no snapshot")
    func aShortLagNeedsNoSnapshot() {
        expect(
            """
            > cluster 3
            > elect 1
            1 leads t2
            > isolate 3
            > propose 1 a b
            1 accepts a as 2/3
            1 accepts b as 2/4
            > settle
            1 applies 2/3 a
            1 applies 2/4 b
            2 applies 2/3 a
            2 applies 2/4 b
            > compact 1
            > heal
            > tick 1
            > deliver
            1>2 t2 append after 2/4 [] commit 4
            1>3 t2 append after 2/4 [] commit 4
            2>1 t2 accepted 4
            3>1 t2 rejected 4, hint 2/2
            1>3 t2 append after 2/2 [2/3 a, 2/4 b] commit 4
            3 applies 2/3 a
            3 applies 2/4 b
            3>1 t2 accepted 4
            > show 3
            3 follows t2 leader 1 last 2/4 durable 4 commit 4 members(1 2 3)
            """)
    }
}
#endif
