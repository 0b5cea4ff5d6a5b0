import Testing

@testable import ApusClusterCore

@Suite("D34 D35: node health scores") struct HealthMeterTests {
    private func meter(
        syncs: [Int] = [], late: [Int] = [], waiting: Int? = nil
    ) -> HealthMeter {
        var meter = HealthMeter()
        for sync in syncs { meter.recordSync(latency: .milliseconds(sync)) }
        for late in late { meter.tick(late: .milliseconds(late), waiting: nil) }
        meter.tick(late: .zero, waiting: waiting.map { .milliseconds($0) })
        return meter
    }

    @Test("A fast disk is healthy")
    func fastDiskIsHealthy() { #expect(meter(syncs: [2, 9, 4, 30]).health == 0) }

    @Test("Only repeated slow syncs are unhealthy")
    func onlyRepeatedSlowSyncsAreUnhealthy() {
        #expect(meter(syncs: [5, 5, 800, 5]).health < 3)
        #expect(meter(syncs: Array(repeating: 800, count: 20)).health >= 6)
        #expect(meter(syncs: Array(repeating: 4_000, count: 20)).health == 8)
        // The score recovers after fast syncs.
        #expect(meter(syncs: Array(repeating: 800, count: 20) + Array(repeating: 5, count: 30)).health == 0)
    }

    /// Without decay, one disk stall in an idle cluster would bar a node from ownership until the next write.
    @Test("Measurements decay without writes")
    func measurementsDecayWithoutWrites() {
        var meter = meter(syncs: [9_000])
        var unhealthyTicks: UInt64 = 0
        for _ in 0..<1_000 {
            meter.tick(late: .zero, waiting: nil)
            if meter.health >= SessionTable.unhealthyScore { unhealthyTicks += 1 }
        }
        #expect(
            unhealthyTicks < SessionTable.unhealthyTicks, "one stall that the node survives is no sickness")
        #expect(meter.health == 0)
        // The score does not decay while a sync is pending.
        meter = self.meter(syncs: Array(repeating: 800, count: 20))
        for _ in 0..<200 { meter.tick(late: .zero, waiting: .milliseconds(1)) }
        #expect(meter.health >= SessionTable.unhealthyScore)
    }

    @Test("A late event loop is unhealthy")
    func lateEventLoopIsUnhealthy() {
        #expect(meter(late: Array(repeating: 700, count: 20)).health >= 6)
        #expect(meter(late: [-5, 0, 3]).health == 0)
    }

    @Test("A process that is stopped 70% of the time is slow throughout", arguments: [350, 700, 2_100])
    func repeatedPausesAreSlow(millis: Int) {
        var meter = HealthMeter()
        for round in 0..<20 {
            meter.tick(late: .milliseconds(millis), waiting: nil)
            for _ in 0..<millis * 3 / 7 / 50 { meter.tick(late: .zero, waiting: nil) }
            #expect(round < 10 || meter.health >= SlowNodeDetector.slowScore)
        }
    }

    @Test("One long pause is forgotten before the node can be marked as slow")
    func onePauseIsNotSlowness() {
        let ticks = Int(SlowNodeDetector.slowTicks) - 40
        #expect(meter(late: [33_000] + Array(repeating: 0, count: ticks)).health < SlowNodeDetector.slowScore)
    }

    @Test("An owner's backlog worsens its health score")
    func ownersBacklogWorsensItsHealthScore() {
        var meter = HealthMeter()
        for (bytes, health) in [(1 << 20, 0), (64 << 20, 1), (400 << 20, 6), (9 << 30, 8), (0, 0)] {
            meter.tick(late: .zero, waiting: nil, backlogBytes: bytes)
            #expect(meter.health == health, "\(bytes) bytes")
        }
    }

    @Test("D430: a node counts as slow while its disk is low on space")
    func lowDiskCountsAsSlow() {
        var meter = HealthMeter()
        meter.isLowOnDisk = true
        #expect(meter.health >= SlowNodeDetector.slowScore + 2 && !meter.isStalled)
        meter.isLowOnDisk = false
        #expect(meter.health == 0)
    }

    @Test("D35: a disk that completes syncs during a backlog is slow, and is stalled only when they stop")
    func backlogIsNoStall() {
        var meter = HealthMeter()
        meter.tick(late: .zero, waiting: .seconds(10), sinceLastSync: .milliseconds(300))
        #expect(!meter.isStalled && meter.health == 8)
        meter.tick(late: .zero, waiting: .seconds(13), sinceLastSync: .seconds(3))
        #expect(meter.isStalled)
        meter.tick(late: .zero, waiting: .milliseconds(1), sinceLastSync: .seconds(60))
        #expect(!meter.isStalled, "the first write after an idle period")
    }

    @Test("D35: a pending sync affects the score, and a blocked disk stops heartbeats")
    func blockedDiskStopsHeartbeats() {
        #expect(meter(waiting: 600).health == 6)
        #expect(!meter(waiting: 2_900).isStalled)
        #expect(meter(waiting: 3_000).isStalled)
        #expect(!meter(syncs: [9_000]).isStalled)
    }
}
