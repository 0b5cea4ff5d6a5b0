import ApusBase
import Foundation
import Synchronization
import Testing

@testable import ApusMesh

@Suite("Running the mesh loop on other threads", .timeLimit(.minutes(2)))
struct LoopOwnershipTests {
    private final class Log: Sendable {
        let running = Atomic(0)
        let faults = Atomic(0)
        let jobs = Mutex<[Int: [Int]]>([:])
    }

    @Test("R29: jobs from several threads run one at a time, in each thread's order", arguments: 1...3)
    func jobsRunAloneAndInOrder(seed: Int) async {
        let loop = EventLoop(name: "shared")
        let log = Log()
        let ends = AsyncStream<Void>.makeStream()
        let senders = 3
        let count = 300
        for sender in 0..<senders {
            Thread.detachNewThread {
                var random = SplitMix64(seed: UInt64(seed * senders + sender))
                for number in 0..<count {
                    let job: @Sendable () -> Void = {
                        if log.running.add(1, ordering: .relaxed).newValue != 1 || !loop.thread.isCurrent {
                            log.faults.add(1, ordering: .relaxed)
                        }
                        log.jobs.withLock { $0[sender, default: []].append(number) }
                        if number.isMultiple(of: 16) { usleep(50) }
                        log.running.subtract(1, ordering: .relaxed)
                        if number == count - 1 { loop.thread.atEndOfRound { ends.continuation.yield() } }
                    }
                    if random.next() % 4 == 0 { loop.post(job) } else { loop.perform(job) }
                    if random.next() % 2 == 0 { usleep(100) }
                }
            }
        }
        for await _ in ends.stream.prefix(senders) {}
        let faults = log.faults.load(ordering: .relaxed)
        let jobs = log.jobs.withLock { $0 }
        #expect(faults == 0)
        #expect(Array(jobs.values) == Array(repeating: Array(0..<count), count: senders))
    }

    #if os(Linux)
    @Test("The caller runs an idle loop, and a timer that it starts wakes the loop's thread")
    func timerOfCallerFires() async throws {
        let loop = EventLoop(name: "idle")
        let transport = try await TestMesh().node(1, loop: loop).transport
        var ranOnCaller = false
        for _ in 0..<1_000 where !ranOnCaller {
            try await Task.sleep(for: .milliseconds(5))
            ranOnCaller = await withCheckedContinuation { continuation in
                let caller = pthread_self()
                loop.perform {
                    let isCaller = pthread_self() == caller
                    transport.assumeIsolated {
                        _ = $0.schedule(after: .milliseconds(1)) { _ in
                            continuation.resume(returning: isCaller)
                        }
                    }
                }
            }
        }
        #expect(ranOnCaller)
        await transport.close()
    }
    #endif
}
