import ApusBackup
import ApusS3

extension FuzzTarget {
    static let pageIndex = FuzzTarget(
        "PageIndex", corpus: [[1, 0, 0], [1, 2, 1, 0xAC, 2, 1] + Array(1...16) + [1, 0xAB, 2]]
    ) { bytes in
        guard let index = try? PageIndex.decode(bytes) else { return nil }
        return (try? PageIndex.decode(index.encoded())) == index ? nil : "an index changes: \(index)"
    }

    /// Fuzzes backup manifests and S3 listings. A manifest must not name a file outside its folder.
    static let backupDocuments = FuzzTarget("BackupDocuments", corpus: backupTexts.map { Array($0.utf8) }) {
        _ = S3Listing($0)
        guard let manifest = try? BackupManifest.decode($0, path: "") else { return nil }
        return manifest.files.first { $0.contains("/") }.map { "a manifest names a file elsewhere: \($0)" }
    }

    private static let backupTexts = [
        """
        {"format":2,"release":"","cluster":"c","partitions":1,"seed":"","parts":[{"partition":0,"position":1,\
        "hash":"1","bytes":4096,"index":"ab","packs":["cd"]}]}
        """,
        """
        <ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>p/a&amp;&#x62;</Key><Size>7</Size>\
        <LastModified>2027-01-01T00:01:00.000Z</LastModified></Contents>\
        <NextContinuationToken>x</NextContinuationToken></ListBucketResult>
        """,
    ]
}
