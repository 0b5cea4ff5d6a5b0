import ApusBase
import ApusProtocol
import ApusTransport

/// Drives each client's real `RoutingCore` with simulated sockets and time, and checks A60 and A63.
extension Simulation {
    func makeCaller(_ index: Int) -> WholeCaller {
        // Half of the clients start with one seed node and discover the others.
        let seeds = machines.indices.map { ($0 + index) % machines.count }
            .prefix(index.isMultiple(of: 2) ? 1 : machines.count)
            .compactMap { NodeAddress(clientAddress($0)) }
        var routing = RoutingCore.Settings()
        // Retry without limit: connections break often, and the checks need each call's outcome.
        routing.connectionLossesMax = .max
        // Some clients rarely refresh the map, and so depend on redirects.
        if index % 3 == 2 { (routing.mapPollTimeout, routing.mapRetryDelay) = (.zero, .seconds(10)) }
        var router = RoutingCore(
            session: SessionID(high: 77, low: UInt64(index)), seeds: seeds, settings: routing,
            seed: settings.seed ^ UInt64(index) << 40)
        router.comparesEpochs = !(settings.disabledRule?.followsStaleRedirects ?? false)
        return WholeCaller(index: index, router: router)
    }

    /// Passes an event to a client's router and performs the effects.
    func driveRouter(
        _ client: Int, _ body: (inout RoutingCore, Duration, inout [RoutingCore.Effect]) -> Void
    ) {
        let elapsed = Duration.microseconds(Int64(now))
        var effects: [RoutingCore.Effect] = []
        wholeRun?.callers[client].withRouter { body(&$0, elapsed, &effects) }
        for effect in effects { perform(effect, client) }
        scheduleTick(client, after: elapsed)
        for answer in wholeRun?.callers[client].results.take() ?? [] { receiveResult(client, answer) }
    }

    private func perform(_ effect: RoutingCore.Effect, _ client: Int) {
        switch effect {
        case .connect(let link, let address):
            guard let machine = Int(address.host.dropFirst()), machines.indices.contains(machine) else {
                return checker.fail("client \(client) connects to \(address), where no node listens")
            }
            wholeRun?.callers[client].links[link] = machine
            events.schedule(.clientConnects(client, link, machine: machine), at: now + draw(100...700))
        case .send(let link, let frame):
            guard let machine = wholeRun?.callers[client].links[link] else { return }
            addTrace("client \(client) says to m\(machine): \(frame)")
            if case .request(_, let request) = frame { checkRedirectLimit(request, client, to: machine) }
            send(.clientFrame(link, frame), from: machines.count + client, to: machine, isControl: false)
        case .close(let link):
            guard let machine = wholeRun?.callers[client].links.removeValue(forKey: link) else { return }
            closeSession(ClientEnd(client: client, link: link), machine)
        case .answer(let reply, let result): reply(result)
        case .value(let receive, let value, let position): receive(value, position)
        case .flow(let observer, let flow): observer(flow)
        case .note(let text): checker.fail("client \(client): \(text)")
        case .status: break
        }
    }

    private func scheduleTick(_ client: Int, after elapsed: Duration) {
        guard let caller = wholeRun?.callers[client], let next = caller.router.nextTick(after: elapsed) else {
            return
        }
        let at = UInt64(clamping: next.wholeMicroseconds)
        guard caller.tickAt.map({ at < $0 }) ?? true else { return }
        wholeRun?.callers[client].tickAt = at
        events.schedule(.clientTick(client), at: max(now + 1, at))
    }

    func tickClient(_ client: Int) {
        guard let due = wholeRun?.callers[client].tickAt, due <= now else { return }
        wholeRun?.callers[client].tickAt = nil
        driveRouter(client) { core, elapsed, effects in core.tick(elapsed, &effects) }
        if let call = wholeRun?.callers[client].call, let deadline = call.deadline,
            now > deadline + Self.timeoutToleranceMicros
        {
            checker.fail("A63: client \(client) waits for \(call.target) although its time is over")
        }
    }

    /// The allowed lateness of a timeout. Clients check deadlines every 100 ms.
    static let timeoutToleranceMicros: UInt64 = 110_000

    // MARK: Connections

    func handleLinkChange(_ client: Int, _ link: ClientLinkID, isOpen: Bool) {
        guard let machine = wholeRun?.callers[client].links[link] else { return }
        guard isOpen else {
            wholeRun?.callers[client].links[link] = nil
            return driveRouter(client) { core, elapsed, effects in
                core.linkClosed(link, now: elapsed, &effects)
            }
        }
        var isWanted = false
        driveRouter(client) { core, elapsed, effects in
            isWanted = core.linkOpened(link, now: elapsed, &effects)
        }
        guard !isWanted else { return }
        wholeRun?.callers[client].links[link] = nil
        closeSession(ClientEnd(client: client, link: link), machine)
    }

    /// Closes the client connections of a stopped process. If `refusesConnections` is false, they stay open,
    /// as after a machine failure.
    func closeClientConnections(_ index: Int) {
        guard let wholeRun, settings.extremes.refusesConnections else { return }
        for caller in wholeRun.callers {
            for link in caller.links.filter({ $0.value == index }).keys.sorted() {
                events.schedule(.clientLinked(caller.index, link, isOpen: false), at: now + draw(100...700))
            }
        }
    }

    func receiveAtClient(_ frame: ServerFrame, _ link: ClientLinkID, _ client: Int) {
        guard wholeRun?.callers[client].links[link] != nil else { return }
        if case .error(_, let error) = frame, error.redirection != nil {
            wholeRun?.callers[client].call?.redirectedAt = now
        }
        let before = routingEntries(client)
        driveRouter(client) { core, elapsed, effects in
            core.receive(frame, from: link, now: elapsed, &effects)
        }
        for (old, new) in zip(before, routingEntries(client)) where old.isNewer(than: new) {
            checker.fail("A60: client \(client) goes back from \(old) to \(new)")
        }
    }

    /// Returns the client's routing entry for each partition, or an empty array if it has no map yet.
    private func routingEntries(_ client: Int) -> [RoutingMap.Entry] {
        guard let table = wholeRun?.callers[client].router.table else { return [] }
        return (0..<settings.partitionCount).map { table[PartitionID($0)] }
    }

    /// A60: checks that a client follows at most `redirectsMax` consecutive redirects.
    private func checkRedirectLimit(_ request: RequestFrame, _ client: Int, to machine: Int) {
        guard let wholeRun, var call = wholeRun.callers[client].call else { return }
        if call.redirectedAt == now {
            report.redirects += 1
            call.hops += 1
            addTrace("client \(client) is sent on to m\(machine)")
        } else {
            call.hops = 0
        }
        call.redirectedAt = nil
        if call.hops > wholeRun.callers[client].router.settings.redirectsMax {
            checker.fail("A60: client \(client) is sent around for \(request.target)")
        }
        self.wholeRun?.callers[client].call = call
    }
}

extension WholeCaller {
    /// Mutates the router in place, to avoid a copy.
    mutating func withRouter(_ body: (inout RoutingCore) -> Void) { body(&router) }
}
