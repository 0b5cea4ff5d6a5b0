import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Commands and the map") struct CommandTests {
    static let peer = InMemoryVoterGroup.peer(0)

    private func nodeDownCommand(_ instance: NodeIncarnation) -> Command {
        .nodeDown(instance.node, instance.incarnation, .operator)
    }

    /// A follower rejects the command without executing it, so the client can safely retry at the leader.
    @Test("A command is redirected to the leader")
    func commandIsRedirectedToLeader() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = try ControlClientTests.bringUp(
            &voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        let instance = try #require(client.instance)
        let leader = voterGroup.elect()
        // Replace the voter list so that the client contacts a follower first.
        client.setVoters([InMemoryVoterGroup.peer(leader)])
        client.setVoters((0..<3).map { InMemoryVoterGroup.peer((leader + 1 + $0) % 3) })
        let emitted = voterGroup.run(
            client.handle(.propose(token: 7, [nodeDownCommand(instance)])), of: &client, at: Self.peer)
        #expect(emitted.contains(.outcomes(token: 7, [.accepted])))
    }

    @Test("A command waits for the next leader")
    func aCommandWaitsForTheNextLeader() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = try ControlClientTests.bringUp(
            &voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        let instance = try #require(client.instance)
        let old = voterGroup.elect()
        voterGroup.isolated = [old]
        client.setVoters((0..<3).map { InMemoryVoterGroup.peer((old + 1 + $0) % 3) })
        // The other voters still consider the isolated node the leader. Commands sent to it end with an
        // unknown outcome and are proposed again.
        var effects = client.handle(.propose(token: 1, [nodeDownCommand(instance)]))
        var outcome: [Outcome]?
        for round in 0..<300 where outcome == nil {
            var emitted = voterGroup.run(effects, of: &client, at: Self.peer)
            voterGroup.tick()
            emitted += voterGroup.run(client.handle(.tick), of: &client, at: Self.peer)
            effects = []
            for effect in emitted {
                switch effect {
                case .outcomes(_, let outcomes): outcome = outcomes
                case .unknown:
                    effects += client.handle(.propose(token: UInt64(round + 2), [nodeDownCommand(instance)]))
                default: break
                }
            }
        }
        #expect(outcome == [.accepted])
        #expect(voterGroup.elect() != old)
    }

    /// Three requests (a command, the registration and the map watch) fail together. If each failure advanced
    /// to the next of the three voters, the client would retry the same voter forever.
    @Test("Requests that fail together move to the next voter")
    func requestsThatFailTogetherMoveToNextVoter() throws {
        var client = ControlClientTests.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        var asked: Set<ControlPeer> = []
        for round in 0..<20 as Range<UInt64> {
            var requests: [(id: UInt64, peer: ControlPeer)] = []
            let effects =
                round == 0 ? client.handle(.propose(token: 1, [])) : client.handle(.tick)
            for effect in effects {
                if case .send(let request, let peer) = effect { requests.append((request.id, peer)) }
            }
            asked.formUnion(requests.map(\.peer))
            for (id, peer) in requests {
                _ = client.handle(.reply(ControlReply(id: id, body: .notLeader(nil)), from: peer))
            }
        }
        #expect(asked == Set(InMemoryVoterGroup.peers))
    }

    /// The second voter was removed and still redirects to the first voter, which does not know the leader.
    @Test("A stale hint does not prevent trying other voters")
    func staleHintDoesNotPreventTryingOtherVoters() {
        var client = ControlClientTests.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        var asked: Set<ControlPeer> = []
        var effects = client.handle(.propose(token: 1, []))
        for _ in 0..<12 {
            while let effect = effects.popLast() {
                guard case .send(let request, let peer) = effect else { continue }
                asked.insert(peer)
                guard peer != InMemoryVoterGroup.peer(2) else { continue }
                let hint = peer == InMemoryVoterGroup.peer(1) ? InMemoryVoterGroup.node(0) : nil
                let reply = ControlReply(id: request.id, body: .notLeader(hint))
                effects += client.handle(.reply(reply, from: peer))
            }
            effects = client.handle(.tick)
        }
        #expect(asked.contains(InMemoryVoterGroup.peer(2)))
    }

    @Test("A command without a response has an unknown outcome")
    func commandWithoutResponseHasUnknownOutcome() throws {
        var client = ControlClientTests.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        let instance = NodeIncarnation(
            node: InMemoryVoterGroup.node(0), incarnation: Incarnation(rawValue: 2),
            store: InMemoryVoterGroup.store(1))
        #expect(client.handle(.propose(token: 5, [nodeDownCommand(instance)])).count == 1)
        #expect(client.isProposing)
        let emitted = (0..<100).flatMap { _ in client.handle(.tick) }
        #expect(emitted.count { $0 == .unknown(token: 5) } == 1)
        #expect(!client.isProposing)
    }

    @Test("A command has an unknown outcome when its voter disconnects")
    func disconnectMakesOutcomeUnknown() throws {
        var client = ControlClientTests.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        let instance = NodeIncarnation(
            node: InMemoryVoterGroup.node(0), incarnation: Incarnation(rawValue: 2),
            store: InMemoryVoterGroup.store(1))
        _ = client.handle(.propose(token: 5, [nodeDownCommand(instance)]))
        #expect(client.handle(.gone(InMemoryVoterGroup.peer(1))).isEmpty)
        #expect(client.handle(.gone(InMemoryVoterGroup.peer(0))) == [.unknown(token: 5)])
        // The next request is sent to another voter.
        let next = client.handle(.propose(token: 6, [nodeDownCommand(instance)]))
        guard case .send(_, let peer) = try #require(next.first) else {
            Issue.record("expected a request, but got \(next)")
            return
        }
        #expect(peer != InMemoryVoterGroup.peer(0))
    }

    private func receiver(of client: inout ControlClient) -> ControlPeer? {
        if case .send(_, let peer) = client.handle(.propose(token: 99, [])).first { peer } else { nil }
    }

    @Test("Commands are sent to the newly elected leader")
    func commandsFollowAnElection() {
        var client = ControlClientTests.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        _ = client.handle(.elected(InMemoryVoterGroup.node(2)))
        #expect(receiver(of: &client) == InMemoryVoterGroup.peer(2))
        client.setVoters([InMemoryVoterGroup.peer(1), InMemoryVoterGroup.peer(2)])
        #expect(receiver(of: &client) == InMemoryVoterGroup.peer(2))
    }

    /// Only the leader can add itself to the map's voters, so the control plane would otherwise stop forever.
    @Test("Commands reach a leader that was elected before the map listed it as a voter")
    func commandsReachAnUnlistedLeader() {
        var client = ControlClientTests.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        client.setVoters([InMemoryVoterGroup.peer(0)])
        _ = client.handle(.elected(InMemoryVoterGroup.node(1)))
        #expect(receiver(of: &client) == InMemoryVoterGroup.peer(1))
    }

    /// A leader that is declared down still responds, for example to the `nodeDown` command itself.
    @Test("The client avoids a down voter, unless it is the leader", arguments: [false, true])
    func requestsLeaveAVoterThatIsDeclaredDown(isLeader: Bool) throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = try ControlClientTests.bringUp(
            &voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        var other = try ControlClientTests.bringUp(
            &voterGroup, InMemoryVoterGroup.registration(node: 1, store: 2), at: InMemoryVoterGroup.peer(1))
        let leader = voterGroup.elect()
        _ = client.handle(.applied(try #require(voterGroup.servers[leader].state.map)))
        client.setVoters([InMemoryVoterGroup.peer(1), InMemoryVoterGroup.peer(2)])
        if isLeader { _ = client.handle(.elected(InMemoryVoterGroup.node(1))) }
        _ = client.handle(.propose(token: 5, []))

        let verdict = other.handle(.propose(token: 1, [nodeDownCommand(try #require(other.instance))]))
        _ = voterGroup.run(verdict, of: &other, at: InMemoryVoterGroup.peer(1))
        let emitted = client.handle(.applied(try #require(voterGroup.servers[leader].state.map)))
        #expect(emitted.contains(.mapChanged))
        #expect(emitted.contains(.unknown(token: 5)) == !isLeader)
        #expect(receiver(of: &client) == InMemoryVoterGroup.peer(isLeader ? 1 : 2))
    }

    /// The client sends an empty proposal first, and drops the replica only after the response. Otherwise, a
    /// node that can send but not receive could make itself the only in-sync replica (D25).
    @Test("Dropping a replica requires a response from the leader")
    func droppingReplicaRequiresResponseFromLeader() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = try ControlClientTests.bringUp(
            &voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        let instance = try #require(client.instance)
        client.setVoters([InMemoryVoterGroup.peer(voterGroup.elect())])
        let replica = ReplicaID(node: instance.node, store: instance.store)
        let drop = Command.changeInSync(
            PartitionID(0), Epoch(rawValue: 0), Revision(rawValue: 1), .drop(replica))
        let first = client.handle(.propose(token: 3, [drop]))
        guard case .send(let request, _) = try #require(first.first) else {
            Issue.record("expected a request, but got \(first)")
            return
        }
        #expect(request.body == .commands([]))
        #expect(client.isProposing)
        // A client that gets no response never sends the drop, and reports an unknown outcome.
        var deaf = client
        var emitted: [ControlClient.Effect] = []
        for _ in 0..<100 { emitted += deaf.handle(.tick) }
        #expect(emitted.contains(.unknown(token: 3)))
        #expect(
            !emitted.contains {
                if case .send(let request, _) = $0 { request.body == .commands([drop]) } else { false }
            })
        #expect(
            voterGroup.run(first, of: &client, at: Self.peer).contains { effect in
                if case .outcomes(token: 3, let outcomes) = effect { outcomes.count == 1 } else { false }
            })
    }

    // MARK: The map

    @Test("A map watch returns when the map changes")
    func mapWatchReturnsWhenMapChanges() throws {
        var voterGroup = try InMemoryVoterGroup()
        let leader = voterGroup.elect()
        let version = try #require(voterGroup.servers[leader].state.map?.version)
        let requester = ControlPeer(rawValue: 50)
        voterGroup.handle(
            .request(ControlRequest(id: 1, body: .map(after: version)), from: requester), at: leader)
        #expect(voterGroup.takeReplies().isEmpty)
        let register = Command.register(InMemoryVoterGroup.registration(node: 1, store: 2))
        voterGroup.handle(
            .request(ControlRequest(id: 2, body: .commands([register])), from: InMemoryVoterGroup.peer(1)),
            at: leader
        )
        let bodies = voterGroup.takeReplies().filter { $0.reply.id == 1 }.map(\.reply.body)
        guard case .map(let updates) = try #require(bodies.first) else {
            Issue.record("not a map: \(bodies)")
            return
        }
        #expect(updates.last?.version == voterGroup.servers[leader].state.map?.version)
    }

    @Test("A map watch returns no updates if it times out before a change")
    func mapWatchWithoutChangeTimesOutEmpty() throws {
        var voterGroup = try InMemoryVoterGroup()
        let leader = voterGroup.elect()
        let version = try #require(voterGroup.servers[leader].state.map?.version)
        let requester = ControlPeer(rawValue: 50)
        voterGroup.handle(
            .request(ControlRequest(id: 1, body: .map(after: version)), from: requester), at: leader)
        for _ in 0..<40 { voterGroup.tick() }
        #expect(voterGroup.takeReplies().map(\.reply.body) == [.map([])])
    }

    /// A voter without a leader must reject requests to watch the partition map. Otherwise, its clients would
    /// wait forever for updates.
    @Test("An isolated voter rejects its watchers")
    func isolatedVoterRejectsItsWatchers() throws {
        var voterGroup = try InMemoryVoterGroup()
        let leader = voterGroup.elect()
        let version = try #require(voterGroup.servers[leader].state.map?.version)
        let alone = (leader + 1) % 3
        voterGroup.isolated = [alone]
        for _ in 0..<60 { voterGroup.tick() }
        let requester = ControlPeer(rawValue: 50)
        voterGroup.handle(
            .request(ControlRequest(id: 1, body: .map(after: version)), from: requester), at: alone)
        #expect(voterGroup.takeReplies().map(\.reply.body) == [.unavailable(nil)])
    }

    @Test("The pending requests of a disconnected peer are discarded")
    func disconnectedPeerHasNoPendingRequests() throws {
        var voterGroup = try InMemoryVoterGroup()
        let leader = voterGroup.elect()
        let version = try #require(voterGroup.servers[leader].state.map?.version)
        let requester = ControlPeer(rawValue: 50)
        voterGroup.handle(
            .request(ControlRequest(id: 1, body: .map(after: version)), from: requester), at: leader)
        voterGroup.handle(.gone(requester), at: leader)
        for _ in 0..<40 { voterGroup.tick() }
        #expect(voterGroup.takeReplies().isEmpty)
    }

    // MARK: Bounds

    @Test("A client holds a bounded number of requests")
    func clientHoldsBoundedNumberOfRequests() {
        var client = ControlClientTests.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        var refused = 0
        for token in 0..<5_000 as Range<UInt64> {
            let emitted = client.handle(.propose(token: token, []))
            if emitted == [.unknown(token: token)] { refused += 1 }
        }
        #expect(refused == 5_000 - 4_096)
    }

    @Test("A leader holds a bounded number of requests")
    func aLeaderHoldsABoundedNumberOfRequests() throws {
        var voterGroup = try InMemoryVoterGroup()
        let leader = voterGroup.elect()
        // Isolate the leader, so that it accepts requests but cannot commit them.
        voterGroup.isolated = [leader]
        let requester = ControlPeer(rawValue: 50)
        for id in 0..<4_200 as Range<UInt64> {
            voterGroup.handle(
                .request(ControlRequest(id: id, body: .commands([])), from: requester), at: leader)
        }
        let refused = voterGroup.takeReplies().count {
            if case .unavailable = $0.reply.body { true } else { false }
        }
        #expect(refused == 4_200 - 4_096)
    }
}
