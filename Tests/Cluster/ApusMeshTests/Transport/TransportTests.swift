import ApusBase
import TestTiers
import Testing

@testable import ApusClusterCore
@testable import ApusMesh

@Suite("Nodes on loopback", .timeLimit(.minutes(2)))
struct TransportTests {
    static let allLanes = Set(MeshLane.allCases)

    private func frame(_ payload: [UInt8]) -> Frame { Frame(TestMesh.kind, payload) }

    @Test(
        "A70: three nodes exchange frames on all lanes over mutual TLS, in order", arguments: [false, true])
    func nodesExchangeFrames(plain: Bool) async throws {
        let lab = try TestMesh()
        var nodes: [LoopbackNode] = []
        for id in 1...3 { nodes.append(try await lab.node(UInt64(id), plain: plain)) }
        // All nodes dial each other simultaneously.
        for node in nodes {
            for other in nodes where other.id != node.id {
                await node.connect(to: other, lanes: Self.allLanes)
            }
        }
        for node in nodes {
            for other in nodes where other.id != node.id {
                await node.waitForConnection(to: other, lanes: Self.allLanes)
                // Retry each send until it is queued, because the nodes may still be closing duplicate
                // connections. Frames queued on a closed duplicate are lost.
                for index in 0..<100 {
                    while await node.transport.send(frame([UInt8(index)]), to: other.id, on: .data) != .queued
                    {
                        await Task.yield()
                    }
                }
            }
        }
        for node in nodes {
            for other in nodes where other.id != node.id {
                await node.log.wait {
                    if case .frame(let frame, let peer) = $0 {
                        peer.node == other.id && frame.payload == [99] && peer.store == other.identity.store
                    } else {
                        false
                    }
                }
            }
        }
        for node in nodes { await node.transport.close() }
    }

    @Test("A 16 MiB frame and the small frames around it arrive intact", arguments: [false, true])
    func largeFramesArriveIntact(plain: Bool) async throws {
        let lab = try TestMesh()
        let left = try await lab.node(1, plain: plain)
        let right = try await lab.node(2, plain: plain)
        await left.connect(to: right, lanes: [.bulk])
        await left.waitForConnection(to: right, lanes: [.bulk])
        var random = SplitMix64(seed: 5)
        let sizes = [1, Frame.payloadBytesMax, 0, 100_000, 16_384, 65_536 - 12, 7]
        let payloads = sizes.map { size in
            var payload = [UInt8](repeating: 0, count: size)
            // Scatter random bytes so that a misplaced chunk is detected.
            for place in stride(from: 0, to: size, by: 1001) { payload[place] = UInt8(random.next() & 0xFF) }
            return payload
        }
        for payload in payloads {
            #expect(await left.transport.send(frame(payload), to: right.id, on: .bulk) == .queued)
        }
        #expect(await right.payloads(from: left, count: sizes.count) == payloads)
        await left.transport.close()
        await right.transport.close()
    }

    @Test("A71: a peer that never reads uses bounded memory and hits the write deadline")
    func stalledPeerHitsWriteDeadline() async throws {
        var settings = MeshSettings()
        settings.deadlines.writeProgress = .milliseconds(500)
        // The peer also ignores pings, so prevent the idle timeout from firing first.
        settings.deadlines.idle = .seconds(600)
        settings.dataQueue = QueueLimits(
            bytesMax: 2 << 20, framesMax: 1000, lowWatermark: 1 << 19)
        let lab = try TestMesh()
        let node = try await lab.node(1, plain: true, settings: settings)
        let peer = TestMesh.identity(2)
        let socket = try await runBlocking {
            let socket = try RawSocket(port: node.address.port)
            try socket.performHandshake(as: peer)
            return socket
        }
        await node.log.wait { if case .connected = $0 { true } else { false } }
        let payload = [UInt8](repeating: 1, count: 1 << 18)
        // Keep the kernel's buffer and the send queue full until the write deadline closes the connection.
        var outcome = SendOutcome.full
        while outcome == .full {
            outcome = await flood(
                node.transport, payload, to: peer.node, bytesMax: settings.dataQueue.bytesMax)
            await Task.yield()
        }
        #expect(outcome == .notConnected)
        #expect(await node.waitForFailure() == .notReading)
        withExtendedLifetime(socket) {}
        await node.transport.close()
    }

    /// Sends frames without suspending until one is rejected.
    private func flood(
        _ transport: isolated MeshTransport, _ payload: [UInt8], to peer: NodeID, bytesMax: Int
    ) -> SendOutcome {
        while true {
            let outcome = transport.send(frame(payload), to: peer, on: .data)
            guard outcome == .queued else { return outcome }
            #expect(transport.pendingBytes(to: peer, on: .data) <= bytesMax)
        }
    }

    @Test("A paused receiver applies backpressure, and all frames arrive in order when it resumes")
    func pausingAppliesBackpressure() async throws {
        let lab = try TestMesh()
        // On a busy machine, the pause can outlast the usual deadlines.
        var settings = MeshSettings()
        (settings.deadlines.pong, settings.deadlines.writeProgress) = (.seconds(120), .seconds(120))
        let left = try await lab.node(1, settings: settings)
        let right = try await lab.node(2, settings: settings)
        await left.connect(to: right)
        await left.waitForConnection(to: right)
        await right.waitForConnection(to: left)
        await right.transport.pauseReading(left.id, on: .data, true)
        let count = 24
        for index in 0..<count {
            let payload = [UInt8](repeating: UInt8(index), count: 1 << 20)
            #expect(await left.transport.send(frame(payload), to: right.id, on: .data) == .queued)
        }
        #expect(await left.transport.pendingBytes(to: right.id, on: .data) > 4 << 20)
        await right.transport.pauseReading(left.id, on: .data, false)
        let payloads = await right.payloads(from: left, count: count)
        #expect(payloads.map { $0[0] } == (0..<count).map { UInt8($0) })
        await left.transport.close()
        await right.transport.close()
    }

    @Test("A broken connection is reestablished automatically")
    func brokenConnectionIsReestablished() async throws {
        let lab = try TestMesh()
        let left = try await lab.node(1, settings: TestMesh.fastBackoff)
        let right = try await lab.node(2)
        let proxy = try CuttingProxy(to: right.address.port)
        let address = MeshAddress(host: "127.0.0.1", port: proxy.port)
        await left.transport.connect(right.id, at: [address], lanes: [.data])
        for round in 1...5 {
            for node in [left, right] {
                await node.log.wait(round) { if case .connected = $0 { true } else { false } }
            }
            #expect(await left.transport.send(frame([UInt8(round)]), to: right.id, on: .data) == .queued)
            #expect(await right.payloads(from: left, count: round).last == [UInt8(round)])
            proxy.resetConnections()
            for node in [left, right] {
                await node.log.wait(round) { if case .disconnected = $0 { true } else { false } }
            }
        }
        proxy.stop()
        await left.transport.close()
        await right.transport.close()
    }

    @Test("Both ends detect and replace a connection that silently drops traffic")
    func halfOpenConnectionIsReplaced() async throws {
        var settings = TestMesh.fastBackoff
        settings.deadlines.idle = .milliseconds(100)
        settings.deadlines.pong = .milliseconds(200)
        settings.deadlines.handshake = .milliseconds(300)
        let lab = try TestMesh()
        let left = try await lab.node(1, settings: settings)
        let right = try await lab.node(2, settings: settings)
        let proxy = try CuttingProxy(to: right.address.port)
        let address = MeshAddress(host: "127.0.0.1", port: proxy.port)
        await left.transport.connect(right.id, at: [address], lanes: [.control])
        await right.log.wait { if case .connected = $0 { true } else { false } }
        proxy.setDropsTraffic(true)
        for node in [left, right] {
            await node.log.wait { if case .disconnected(_, .noPong) = $0 { true } else { false } }
        }
        proxy.setDropsTraffic(false)
        await left.log.wait(2) { if case .connected = $0 { true } else { false } }
        proxy.stop()
        await left.transport.close()
        await right.transport.close()
    }

    @Test("R15: a restarted node replaces its old process, which cannot reconnect")
    func restartReplacesOldProcess() async throws {
        let lab = try TestMesh()
        let left = try await lab.node(1, settings: TestMesh.fastBackoff)
        let old = try await lab.node(2)
        await left.connect(to: old)
        await left.waitForConnection(to: old)
        let new = try await lab.node(2, identity: TestMesh.identity(2, incarnation: 2))
        await new.connect(to: left)
        await left.log.wait {
            if case .connected(let peer) = $0 { peer.incarnation.rawValue == 2 } else { false }
        }
        let reason = await old.waitForFailure()
        guard case .refusedByPeer(let refusal) = reason else {
            Issue.record("\(reason)")
            return
        }
        #expect(refusal.code == .superseded)
        await old.connect(to: left)
        await old.log.wait {
            if case .dialFailed(_, _, _, .refusedByPeer(let refusal), _) = $0 {
                refusal.code == .oldIncarnation
            } else {
                false
            }
        }
        for node in [left, old, new] { await node.transport.close() }
    }

    #if SYSTEM_TIER
    @Test("A node handles 200 simultaneous connections", .systemTier, arguments: [false, true])
    func handlesManyConnections(plain: Bool) async throws {
        // Allow a slow machine enough time for 400 handshakes.
        var settings = MeshSettings()
        (settings.deadlines.connect, settings.deadlines.handshake) = (.seconds(60), .seconds(60))
        (settings.deadlines.idle, settings.deadlines.pong) = (.seconds(30), .seconds(30))
        let lab = try TestMesh()
        let hub = try await lab.node(1000, plain: plain, settings: settings, loop: EventLoop(name: "hub"))
        var spokes: [LoopbackNode] = []
        for id in 1...67 { spokes.append(try await lab.node(UInt64(id), plain: plain, settings: settings)) }
        for spoke in spokes { await spoke.connect(to: hub, lanes: Self.allLanes) }
        await hub.log.wait(201) { if case .connected = $0 { true } else { false } }
        for spoke in spokes {
            for lane in MeshLane.allCases {
                #expect(await hub.transport.send(frame([1]), to: spoke.id, on: lane) == .queued)
            }
        }
        for spoke in spokes { _ = await spoke.payloads(from: hub, count: 3) }
        await hub.transport.close()
        #expect(await hub.transport.openHandleCount == 0)
        for spoke in spokes {
            await spoke.log.wait(3) { if case .disconnected = $0 { true } else { false } }
            await spoke.transport.close()
        }
    }
    #endif

    @Test("Closing releases all libuv handles and ends the thread, despite pending operations")
    func closeReleasesAllHandles() async throws {
        let lab = try TestMesh()
        let ended = AsyncStream<CInt>.makeStream()
        let right = try await lab.node(9)
        do {
            let loop = EventLoop(name: "ends") { ended.continuation.yield($0) }
            let node = try await lab.node(1, loop: loop)
            // Cover all connection states: established, refused, connecting, handshaking and resolving.
            await node.connect(to: right, lanes: Self.allLanes)
            await node.waitForConnection(to: right, lanes: Self.allLanes)
            let silent = try await runBlocking { try RawSocket(port: node.address.port) }
            let full = try FullListener()
            await node.transport.connect(
                NodeID(rawValue: 7), at: [MeshAddress(host: "127.0.0.1", port: 1)], lanes: [.data])
            await node.transport.connect(
                NodeID(rawValue: 8), at: [MeshAddress(host: "127.0.0.1", port: full.port)], lanes: [.data])
            await node.transport.discoverNode(MeshAddress(host: "name..invalid", port: 1))
            await node.transport.schedule(after: .seconds(100), every: .seconds(1)) { _ in }
            await node.transport.send(frame([UInt8](repeating: 1, count: 1 << 20)), to: right.id, on: .bulk)
            await node.transport.close()
            #expect(await node.transport.openHandleCount == 0)
            #expect(node.log.events.last == .stopped)
            await node.transport.close()
            #expect(await node.transport.schedule(after: .zero) { _ in } == nil)
            withExtendedLifetime((silent, full)) {}
        }
        var iterator = ended.stream.makeAsyncIterator()
        #expect(await iterator.next() == 0)
        await right.transport.close()
    }

    @Test("One-shot and repeating timers run on the event loop and can be canceled")
    func timersFireUntilCanceled() async throws {
        let lab = try TestMesh()
        let node = try await lab.node(1)
        let ticks = AsyncStream<Bool>.makeStream()
        let body: @Sendable (isolated MeshTransport) -> Void = { transport in
            transport.preconditionIsolated()
            ticks.continuation.yield(true)
        }
        let timer = try #require(await node.transport.schedule(after: .zero, every: .milliseconds(1), body))
        var iterator = ticks.stream.makeAsyncIterator()
        for _ in 0..<5 { _ = await iterator.next() }
        await node.transport.cancel(timer)
        await node.transport.schedule(after: .milliseconds(1)) { _ in ticks.continuation.finish() }
        while await iterator.next() != nil {}
        await node.transport.close()
    }

    @Test("Timers with the same period fire together, regardless of their start times")
    func equalPeriodsFireTogether() async throws {
        let lab = try TestMesh()
        let node = try await lab.node(1)
        let ticks = AsyncStream<(timer: Int, millis: UInt64)>.makeStream()
        func start(_ number: Int, every period: Duration) async {
            await node.transport.schedule(after: .milliseconds(number), every: period) { transport in
                ticks.continuation.yield((number, transport.loop.thread.elapsedMillis))
            }
        }
        await start(1, every: .milliseconds(7))
        var iterator = ticks.stream.makeAsyncIterator()
        for _ in 0..<3 { _ = await iterator.next() }
        await start(2, every: .milliseconds(7))
        await start(3, every: .milliseconds(14))
        var moments: [Int: [UInt64]] = [:]
        while (moments[3]?.count ?? 0) < 7, let tick = await iterator.next() {
            moments[tick.timer, default: []].append(tick.millis)
        }
        let first = Set(moments[1] ?? [])
        for other in 2...3 {
            // Skip the first tick, which may be overdue, and the last, which may not yet be recorded for all
            // timers.
            let between = (moments[other] ?? []).dropFirst().dropLast()
            #expect(between.count >= 5 && first.isSuperset(of: between), "\(moments)")
        }
        await node.transport.close()
    }

    @Test("A handler can reply directly on the event loop, and host names are resolved")
    func resolvesHostAndRepliesOnLoop() async throws {
        let lab = try TestMesh()
        let echo = try await lab.node(2) { transport, event in
            guard case .frame(let frame, let peer) = event else { return }
            transport.send(frame, to: peer.node, on: peer.lane)
        }
        let node = try await lab.node(1)
        let address = MeshAddress(host: "localhost", port: echo.address.port)
        await node.transport.discoverNode(address)
        let found = await node.log.first { if case .connected(let peer) = $0 { peer } else { nil } }
        #expect(found.node == echo.id)
        #expect(await node.transport.send(frame([5]), to: echo.id, on: .control) == .queued)
        #expect(await node.payloads(from: echo, count: 1) == [[5]])
        // Use a host name with an empty label, which fails to resolve without a DNS query.
        await node.transport.discoverNode(MeshAddress(host: "name..invalid", port: 1))
        let sentence = await node.log.first { event -> String? in
            if case .dialFailed(nil, _, _, .transport(let sentence), _) = event { sentence } else { nil }
        }
        #expect(sentence.hasPrefix("cannot resolve name..invalid"))
        await node.transport.close()
        await echo.transport.close()
    }

    @Test("A node dials from its configured source address and reports an unusable address")
    func dialsFromSourceAddress() async throws {
        let lab = try TestMesh()
        let right = try await lab.node(2)
        // This address is reserved for documentation (RFC 5737), so binding to it fails.
        let left = try await lab.node(1, settings: TestMesh.fastBackoff, dialFrom: "192.0.2.1")
        await left.connect(to: right, lanes: [.control])
        let reason = await left.log.first {
            if case .dialFailed(_, _, _, let reason, _) = $0 { "\(reason)" } else { nil }
        }
        #expect(reason.contains("192.0.2.1"), "\(reason)")
        let other = try await lab.node(3, dialFrom: "127.0.0.1")
        await other.connect(to: right, lanes: [.control])
        await other.waitForConnection(to: right, lanes: [.control])
        await #expect(throws: MeshTransportError.dialFrom("here")) {
            _ = try await lab.node(4, dialFrom: "here")
        }
        for node in [left, right, other] { await node.transport.close() }
    }

    @Test("Listening on a port that is in use fails with a helpful error")
    func listeningOnUsedPortFails() async throws {
        let lab = try TestMesh()
        let node = try await lab.node(1)
        await #expect(throws: MeshTransportError.self) {
            do { _ = try await lab.node(2, port: node.address.port) } catch {
                #expect("\(error)".contains("choose a free port"))
                throw error
            }
        }
        await node.transport.close()
        await #expect(throws: MeshTransportError.closed) { _ = try await node.transport.listen(node.address) }
    }
}
