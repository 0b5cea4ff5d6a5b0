import ApusBackup
import ApusBase
import ApusS3

extension FuzzTarget {
    static let pageIndex = FuzzTarget(
        "PageIndex", corpus: [[1, 0, 0], [1, 2, 1, 0xAC, 2, 1] + Array(1...16) + [1, 0xAB, 2]]
    ) { bytes in
        guard let index = try? PageIndex.decode(bytes) else { return nil }
        return (try? PageIndex.decode(index.encoded())) == index ? nil : "an index changes: \(index)"
    }

    static let backupSegment = FuzzTarget("BackupSegment", corpus: [sampleSegment]) { bytes in
        guard let encoded = try? Segment.decode(bytes).encoded() else { return nil }
        return (try? Segment.decode(encoded).encoded()) == encoded ? nil : "a segment changes: \(encoded)"
    }

    private static var sampleSegment: [UInt8] {
        var writer = ByteWriter()
        writer.raw([1, 7, 1, 2, 3, 4, 0, 0, 0, 0, 0, 0, 0, 1, 1])
        writer.fixed(XXH64.hash(writer.bytes))
        let record = TurnBody(actor: nil).sealed(
            partition: PartitionID(2), epoch: Epoch(rawValue: 1), position: .zero.next, time: 7,
            previousHash: 0)
        return writer.bytes + record.bytes
    }

    /// Fuzzes backup manifests and S3 listings. A manifest must not name a file outside its folder.
    static let backupDocuments = FuzzTarget("BackupDocuments", corpus: backupTexts.map { Array($0.utf8) }) {
        _ = S3Listing($0)
        _ = Heartbeat.decode($0)
        if let file = Generation.decode($0)?.files.first(where: { $0.contains("/") }) {
            return "a generation names a file elsewhere: \(file)"
        }
        guard let manifest = try? BackupManifest.decode($0, path: "") else { return nil }
        return manifest.files.first { $0.contains("/") }.map { "a manifest names a file elsewhere: \($0)" }
    }

    static let restorePlan: FuzzTarget = FuzzTarget("RestorePlan", corpus: [samplePlan]) { bytes in
        guard let plan = try? RestorePlan.decode(bytes, path: "") else { return nil }
        return plan.share(plan.shareCount) == nil ? "a plan lacks its last share" : nil
    }

    private static let samplePlan: [UInt8] = Array(
        """
        apus-restore-plan 1 28c93aefe7f5698b
        {"continuous":{"time":9,"timeline":"a.b"},"ends":{"1":{"hash":5,"position":4}},"isOnHold":false,\
        "manifest":{"cluster":"00000000-0000-0001-0000-000000000002","format":2,"partitions":2,"parts":[],\
        "release":"r","seed":"00000000-0000-0003-0000-000000000004"},"name":"n","repairs":{"0":"AA=="},\
        "shareCount":2}
        """.utf8)

    private static let backupTexts = [
        """
        {"manifest":{"format":2,"release":"","cluster":"\(ClusterID(high: 1, low: 2))","partitions":1,\
        "seed":"\(StoreID(high: 1, low: 2))","parts":[]},"entries":{"0":{"epoch":1,"position":1,\
        "completeAt":1,"base":{"time":1,"part":{"partition":0,"position":1,"hash":"1","bytes":4096}}}}}
        """,
        """
        {"format":2,"release":"","cluster":"c","partitions":1,"seed":"","parts":[{"partition":0,"position":1,\
        "hash":"1","bytes":4096,"index":"ab","packs":["cd"]}]}
        """,
        """
        {"format":1,"time":3,"generation":2,"processStart":1,"retention":9,"isFinal":false,\
        "marks":{"0":{"position":1,"completeAt":3}}}
        """,
        """
        <ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>p/a&amp;&#x62;</Key><Size>7</Size>\
        <LastModified>2027-01-01T00:01:00.000Z</LastModified></Contents>\
        <NextContinuationToken>x</NextContinuationToken></ListBucketResult>
        """,
    ]
}
