import ApusBase
import ApusClusterCore
import Testing

@Suite("The first message era in the partition map") struct FirstEraTests {
    private let era: MessageEra = MessageEra(of: Epoch(rawValue: 13), first: .zero)

    @Test("W250: the first era only grows, survives a snapshot, and needs format version 11")
    func firstEraOnlyGrows() throws {
        var plane = ControlPlane(zones: [""], version: .v11)
        #expect(plane.run([.raiseFirstEra(era), .raiseFirstEra(.zero)]) == [.accepted, .accepted])
        #expect(try ClusterState.decode(plane.state.encoded()).map?.firstEra == era)

        var old = ControlPlane(zones: [""], version: .v10)
        #expect(old.run(.raiseFirstEra(era)) == .refused(.invalid))
    }

    @Test(
        "W250: a forced promotion skips the epoch that shares its era with the restored data",
        arguments: [(FormatVersion.v10, 1), (.v11, 2)] as [(FormatVersion, UInt64)])
    func forcedPromotionSkipsFirstEpoch(version: FormatVersion, epoch: UInt64) {
        var plane = ControlPlane(zones: ["", ""], version: version)
        plane.declareDown(1)
        let revision: Revision = plane.map.partitions[0].revision
        plane.run(.forcePromote(PartitionID(0), revision, to: plane.instance(2), acceptsDataLoss: true))
        #expect(plane.map.partitions[0].epoch.rawValue == epoch)
    }

    @Test("The command, the map change and the status match their golden bytes")
    func formatsMatchGoldenBytes() throws {
        let entry = ClusterEntry(time: Timestamp(rawValue: 5), commands: [.raiseFirstEra(era)])
        #expect(entry.encoded() == [1, 5, 1, 23, 12])
        #expect(try ClusterEntry.decode([1, 5, 1, 23, 12]) == entry)

        var plane = ControlPlane(zones: [""], version: .v11)
        let update: MapUpdate = try #require(plane.state.apply(entry, at: 100).update)
        #expect(Array(update.encoded().suffix(4)) == [100, 1, 11, 12])
        #expect(try MapUpdate.decode(update.encoded()) == update)
        #expect(plane.state.encoded().last == 12)

        var status = FormatStatus(release: "1", supported: .v11, automatic: .v11)
        status.report = NodeReport()
        status.sqliteVersion = "3"
        let bytesWithoutEra: [UInt8] = status.encoded()
        #expect(try FormatStatus.decode(bytesWithoutEra).firstEra == nil)
        status.firstEra = era
        #expect(status.encoded() == bytesWithoutEra + [0, 12])
        #expect(try FormatStatus.decode(status.encoded()) == status)
    }
}
