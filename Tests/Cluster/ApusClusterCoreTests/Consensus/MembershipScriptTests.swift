#if SYSTEM_TIER
import TestTiers
import Testing

@Suite("Scripted membership changes", .systemTier)
struct MembershipScriptTests {
    /// A node joins as a learner and can be promoted once it has all committed entries. Changes happen one at
    /// a time.
    @Test("A learner joins, catches up and becomes a voter")
    func aLearnerJoinsCatchesUpAndVotes() {
        expect(
            """
            > cluster 1 1
            > elect 1
            1 leads t2
            > propose 1 a
            1 accepts a as 2/3
            1 applies 2/3 a
            > settle
            > promote 1 2
            1 refuses promote 2: notALearner
            > add 1 2
            1 accepts add 2 as 2/4
            1 applies 2/4 members(1 + 2)
            > add 1 2
            1 refuses add 2: nodeIsAMember
            > promote 1 2
            1 refuses promote 2: learnerBehind
            > settle
            2 follows t2
            2 restores 1/1
            2 applies 2/2 noop
            2 applies 2/3 a
            2 applies 2/4 members(1 + 2)
            > propose 1 b
            1 accepts b as 2/5
            1 applies 2/5 b
            > drop
            > promote 1 2
            1 refuses promote 2: learnerBehind
            > tick 1
            > deliver
            1>2 t2 append after 2/5 [] commit 5
            2>1 t2 rejected 5, hint 2/4
            1>2 t2 append after 2/4 [2/5 b] commit 5
            2 applies 2/5 b
            2>1 t2 accepted 5
            > promote 1 2
            > settle
            1 accepts promote 2 as 2/6
            1 applies 2/6 members(1 2)
            2 applies 2/6 members(1 2)
            > show
            1 leads t2 leader 1 last 2/6 durable 6 commit 6 members(1 2)
            2 follows t2 leader 1 last 2/6 durable 6 commit 6 members(1 2)
            """)
    }

    /// The leader must transfer leadership before it can be removed.
    @Test("The leader is not removed")
    func theLeaderIsNotRemoved() {
        expect(
            """
            > cluster 3
            > elect 1
            1 leads t2
            > remove 1 1
            1 refuses remove 1: isLeader
            > transfer 1 2
            > settle
            2 stands t3
            1 follows t3
            3 follows t3
            2 leads t3
            2 applies 3/3 noop
            1 applies 3/3 noop
            3 applies 3/3 noop
            > remove 2 1
            > settle
            2 accepts remove 1 as 3/4
            2 applies 3/4 members(2 3)
            3 applies 3/4 members(2 3)
            > show 2
            2 leads t3 leader 2 last 3/4 durable 4 commit 4 members(2 3)
            > remove 2 1
            2 refuses remove 1: notAMember
            """)
    }

    /// Voter 3 is unreachable. Removing voter 2 would leave no quorum, not even to commit the removal itself.
    @Test("A voter that the quorum needs is not removed")
    func voterThatQuorumNeedsIsNotRemoved() {
        expect(
            """
            > cluster 3
            > elect 1
            1 leads t2
            > isolate 3
            > quietly tick 1 8
            > quietly settle
            > quietly tick 1 8
            > quietly settle
            > remove 1 2
            1 refuses remove 2: quorumSilent
            > remove 1 3
            > settle
            1 accepts remove 3 as 2/3
            1 applies 2/3 members(1 2)
            2 applies 2/3 members(1 2)
            > show 1
            1 leads t2 leader 1 last 2/3 durable 3 commit 3 members(1 2)
            """)
    }

    /// A new leader must commit an entry in its own term before it changes the membership (raft-dev, 2015).
    @Test("Two leaders cannot make diverging membership changes")
    func twoLeadersCannotMakeDivergingMembershipChanges() {
        expect(
            """
            > cluster 4 1
            > elect 1
            1 leads t2
            > add 1 5
            1 accepts add 5 as 2/3
            > quietly settle
            > promote 1 5
            > pass 1>2 2>1 1>5 5>1
            1 accepts promote 5 as 2/4
            > deliver 1>5
            1>5 t2 append after 2/3 [2/4 members(1 2 3 4 5)] commit 3 round 1
            > drop
            > show 1
            1 leads t2 leader 1 last 2/4 durable 4 commit 3 members(1 2 3 4 5)
            > restart 3 4
            > timeout 2
            2 asks before t3
            > pass 2>3 2>4 3>2 4>2 2>3 2>4 3>2 4>2
            2 stands t3
            3 follows t3
            4 follows t3
            2 leads t3
            > show 2
            2 leads t3 leader 2 last 3/4 durable 4 commit 3 members(1 2 3 4 + 5)
            > remove 2 1
            2 refuses remove 1: termNotCommitted
            """)
    }

    /// Disables the rule that a new leader must commit an entry in its own term before it changes the
    /// membership.
    @Test("Without the own-term rule quorums do not overlap")
    func withoutOwnTermRuleQuorumsDoNotOverlap() {
        expect(
            """
            > without own-term-rule
            > cluster 4 1
            > elect 1
            1 leads t2
            > add 1 5
            1 accepts add 5 as 2/3
            > quietly settle
            > promote 1 5
            1 accepts promote 5 as 2/4
            > deliver 1>5
            1>5 t2 append after 2/3 [2/4 members(1 2 3 4 5)] commit 3
            > drop
            > restart 3 4
            > timeout 2
            2 asks before t3
            > pass 2>3 2>4 3>2 4>2 2>3 2>4 3>2 4>2
            2 stands t3
            3 follows t3
            4 follows t3
            2 leads t3
            > drop
            > remove 2 1
            2 accepts remove 1 as 3/5
            > tick 2
            > deliver 2>3 3>2 2>3 3>2
            2>3 t3 append after 2/3 [] commit 3
            3 applies 2/2 noop
            3 applies 2/3 members(1 2 3 4 + 5)
            3>2 t3 accepted 3
            2>3 t3 append after 2/3 [3/4 noop] commit 3
            2>3 t3 append after 3/4 [3/5 members(2 3 4 + 5)] commit 3
            3>2 t3 accepted 4
            2 applies 3/4 noop
            3>2 t3 accepted 5
            2 applies 3/5 members(2 3 4 + 5)
            > show
            1 leads t2 leader 1 last 2/4 durable 4 commit 3 members(1 2 3 4 5)
            2 leads t3 leader 2 last 3/5 durable 5 commit 5 members(2 3 4 + 5)
            3 follows t3 leader 2 last 3/5 durable 5 commit 3 members(2 3 4 + 5)
            4 follows t3 leader - last 2/3 durable 3 commit 1 members(1 2 3 4 + 5)
            5 follows t2 leader 1 last 2/4 durable 4 commit 3 members(1 2 3 4 5)
            > drop
            > crash 2 3
            > restart 1 4 5
            > elect 1
            1 follows t3
            > elect 1
            1 leads t4
            VIOLATION leader completeness: 1, leader of term 4, lacks 3/4
            """)
    }

    /// Overlapping changes allow successive leaders to have disjoint quorums.
    @Test("Two changes in flight split the group")
    func twoChangesInFlightSplitTheGroup() {
        expect(
            """
            > without one-change
            > cluster 5
            > elect 1
            1 leads t2
            > isolate 5
            > isolate 4
            > isolate 3
            > remove 1 5
            1 accepts remove 5 as 2/3
            > remove 1 4
            1 accepts remove 4 as 2/4
            > settle
            1 applies 2/3 members(1 2 3 4)
            1 applies 2/4 members(1 2 3)
            2 applies 2/3 members(1 2 3 4)
            2 applies 2/4 members(1 2 3)
            > show 1
            1 leads t2 leader 1 last 2/4 durable 4 commit 4 members(1 2 3)
            > remove 1 3
            1 accepts remove 3 as 2/5
            > settle
            1 applies 2/5 members(1 2)
            2 applies 2/5 members(1 2)
            > crash 1 2
            > heal
            > restart 3 4 5
            > timeout 3
            3 asks before t3
            > settle
            3 stands t3
            4 follows t3
            5 follows t3
            3 leads t3
            3 applies 2/2 noop
            3 applies 3/3 noop
            4 applies 2/2 noop
            4 applies 3/3 noop
            5 applies 2/2 noop
            5 applies 3/3 noop
            VIOLATION leader completeness: 3, leader of term 3, lacks 2/3
            """)
    }

    /// The leader rejects a second membership change until the first one is committed.
    @Test("Changes do not overlap")
    func changesDoNotOverlap() {
        expect(
            """
            > cluster 5
            > elect 1
            1 leads t2
            > isolate 5
            > isolate 4
            > remove 1 5
            > remove 1 4
            1 refuses remove 4: changeInFlight
            > pass 1>2 2>1 1>3 3>1
            1 accepts remove 5 as 2/3
            > isolate 3
            > remove 1 4
            1 refuses remove 4: changeInFlight
            > settle
            > show 1
            1 leads t2 leader 1 last 2/3 durable 3 commit 2 members(1 2 3 4)
            """)
    }

    /// One of three voters has just lost its disk, which is not yet detected. The other two keep committing,
    /// and an attempt to remove one of them is rejected.
    @Test("The new quorum is probed before a membership change")
    func newQuorumIsProbedBeforeMembershipChange() {
        expect(
            """
            > cluster 3
            > elect 1
            1 leads t2
            > wipe 3
            > remove 1 2
            > propose 1 a
            1 accepts a as 2/3
            > settle
            1 applies 2/3 a
            2 applies 2/3 a
            > tick 1 11
            1 refuses remove 2: quorumSilent
            > show 1
            1 leads t2 leader 1 last 2/3 durable 3 commit 3 members(1 2 3)
            """)
    }

    /// The leader removes voter 2 without checking that voter 3 still responds. Voter 3 has lost its disk, so
    /// the group can never commit again.
    @Test("A change without a quorum probe blocks the group")
    func changeWithoutQuorumProbeBlocksGroup() {
        expect(
            """
            > without asking
            > cluster 3
            > elect 1
            1 leads t2
            > wipe 3
            > remove 1 2
            1 accepts remove 2 as 2/3
            > propose 1 a
            1 accepts a as 2/4
            > settle
            > show 1
            1 leads t2 leader 1 last 2/4 durable 4 commit 2 members(1 3)
            """)
    }

    /// R12: a wiped node has a new identity, so it cannot vote and must rejoin as a learner.
    @Test("A wiped voter has a new identity")
    func wipedVoterHasNewIdentity() {
        expect(
            """
            > cluster 3
            > elect 1
            1 leads t2
            > isolate 3
            > propose 1 a
            1 accepts a as 2/3
            > settle
            1 applies 2/3 a
            2 applies 2/3 a
            > crash 1
            > wipe 2
            > heal
            > restart 3
            > timeout 3
            3 asks before t3
            > deliver
            3>1 t3 pre-vote? last 2/2 (lost)
            3>2 t3 pre-vote? last 2/2
            > show
            1 is down
            2b follows t0 leader - last 0/0 durable 0 commit 0 members()
            3 asks before t3 leader - last 2/2 durable 2 commit 1 members(1 2 3)
            > restart 1
            > elect 1
            1 leads t3
            > elect 1
            1 leads t3
            > remove 1 2
            > settle
            1 accepts remove 2 as 3/5
            1 applies 3/5 members(1 3)
            3 applies 3/5 members(1 3)
            > add 1 2b
            1 accepts add 2b as 3/6
            > settle
            2b follows t3
            1 applies 3/6 members(1 3 + 2b)
            3 applies 3/6 members(1 3 + 2b)
            2b restores 1/1
            2b applies 2/2 noop
            2b applies 2/3 a
            2b applies 3/4 noop
            2b applies 3/5 members(1 3)
            2b applies 3/6 members(1 3 + 2b)
            > promote 1 2b
            > settle
            1 accepts promote 2b as 3/7
            1 applies 3/7 members(1 2b 3)
            2b applies 3/7 members(1 2b 3)
            3 applies 3/7 members(1 2b 3)
            > show
            1 leads t3 leader 1 last 3/7 durable 7 commit 7 members(1 2b 3)
            2b follows t3 leader 1 last 3/7 durable 7 commit 7 members(1 2b 3)
            3 follows t3 leader 1 last 3/7 durable 7 commit 7 members(1 2b 3)
            """)
    }

    /// If voter identity ignores the store ID, a committed entry is lost.
    @Test("Without store IDs a wiped voter votes again")
    func withoutStoreIDsWipedVoterVotesAgain() {
        expect(
            """
            > without store-identity
            > cluster 3
            > elect 1
            1 leads t2
            > isolate 3
            > propose 1 a
            1 accepts a as 2/3
            > settle
            1 applies 2/3 a
            2 applies 2/3 a
            > crash 1
            > wipe 2
            > heal
            > restart 3
            > timeout 3
            3 asks before t3
            > settle
            3 stands t3
            2b follows t3
            3 leads t3
            2b restores 1/1
            3 applies 2/2 noop
            3 applies 3/3 noop
            2b applies 2/2 noop
            2b applies 3/3 noop
            VIOLATION leader completeness: 3, leader of term 3, lacks 2/3
            """)
    }
}
#endif
