import ApusGateway
import ApusProtocol
import Testing

/// The signatures were computed with the Python packages stripe 17.2.0 and standardwebhooks 1.4.2, and with
/// Python's hmac module.
@Suite("Webhook signatures") struct SignatureSchemeTests {
    struct Sample: CustomTestStringConvertible {
        var format: SignatureScheme.Format
        var secret: String
        var headers: [String: String]
        var hasTimestamp = true
        var testDescription: String { headers.keys.sorted()[0] }

        func errorCode(secrets: [String]? = nil, body: String = body, now: UInt64 = time) -> String? {
            let request = RawRequest(
                method: "POST", target: "/", headers: headers.map { RawHeader($0, $1) },
                body: Array(body.utf8))
            do { try SignatureScheme(format, secrets: secrets ?? [secret]).verify(request, now: now) } catch {
                return error.code
            }
            return nil
        }
    }

    private static let body = "{\"id\": \"evt_1\",\n \"name\": \"Zoë\"}"
    private static let time: UInt64 = 1_700_000_000
    private static let stripeSignature = "4a73d806d27018904cb4d405c99437f111d97c4bdf0a0bdca606c016a1481e75"
    private static let v0Signature: String =
        "v0=07aebdc6916b6e73fc409326640460400c04e67f1337545b0bfbb3c83feb3ee6"

    @Test("A wrong Shopify signature has status 401, as Shopify requires")
    func shopifyGets401() {
        let name = "X-Shopify-Hmac-Sha256"
        let sample = Sample(
            format: .header(name: name, prefix: ""), secret: "secret", headers: [name: "AA=="])
        #expect(sample.errorCode() == "unauthenticated")
    }

    static let samples: [Sample] =
        [
            Sample(
                format: .slack, secret: "secret",
                headers: ["x-slack-request-timestamp": "\(time)", "x-slack-signature": v0Signature]),
            Sample(
                format: .zoom, secret: "secret",
                headers: ["x-zm-request-timestamp": "\(time)", "x-zm-signature": v0Signature]),
            Sample(
                format: .stripe, secret: "whsec_test",
                headers: ["stripe-signature": "t=\(time),v1=00,v1=\(stripeSignature),v0=00"]),
            Sample(
                format: .header(name: "X-Hub-Signature-256", prefix: "sha256="), secret: "secret",
                headers: [
                    "x-hub-signature-256":
                        "sha256=791010dfe1d34277da8556d098f01e7b8ed834743aca6a1519e443dd4f324ec6"
                ],
                hasTimestamp: false),
            Sample(
                format: .header(name: "X-Hmac", prefix: ""), secret: "secret",
                headers: ["X-HMAC": "eRAQ3+HTQnfahVbQmPAee47YNHQ6ymoVGeRD3U8yTsY="], hasTimestamp: false),
        ]
        + ["webhook", "svix"].map { prefix in
            Sample(
                format: .standardWebhooks,
                secret: (prefix == "svix" ? "" : "v1,") + "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
                headers: [
                    "\(prefix)-id": "msg_1", "\(prefix)-timestamp": "\(time)",
                    "\(prefix)-signature": "v1,AAAA v1,j+++dSJZmQR22UxCjiWB+LpVAjoW7nqxjsF0YCBQuyI=",
                ])
        }

    @Test("Only the signed body with a known secret is accepted", arguments: samples)
    func onlyTheSignedBodyWithAKnownSecretIsAccepted(sample: Sample) {
        #expect(sample.errorCode() == nil)
        #expect(sample.errorCode(secrets: ["b3RoZXI=", sample.secret + "\n"]) == nil)
        #expect(sample.errorCode(secrets: ["b3RoZXI="]) == "invalid_signature")
        #expect(sample.errorCode(body: Self.body + " ") == "invalid_signature")
        #expect(sample.errorCode(secrets: ["", " "]) == "unconfigured")
        for name in sample.headers.keys {
            for value in [nil, "", "t=,v1=", "v1,"] {
                var broken = sample
                broken.headers[name] = value
                #expect(broken.errorCode() == "invalid_signature")
            }
        }
    }

    @Test("A request cannot be replayed later", arguments: samples.filter(\.hasTimestamp))
    func aRequestCannotBeReplayedLater(sample: Sample) {
        #expect(sample.errorCode(now: Self.time + 300) == nil)
        #expect(sample.errorCode(now: Self.time + 301) == "invalid_signature")
        #expect(sample.errorCode(now: Self.time - 301) == "invalid_signature")
    }

    @Test("Stripe's unsigned scheme is ignored")
    func stripesUnsignedSchemeIsIgnored() {
        var sample = Self.samples[2]
        sample.headers["stripe-signature"] = "t=\(Self.time),v0=\(Self.stripeSignature)"
        #expect(sample.errorCode() == "invalid_signature")
    }

    @Test("Generated headers are accepted", arguments: samples)
    func generatedHeadersAreAccepted(sample: Sample) {
        let scheme = SignatureScheme(sample.format, secrets: [sample.secret])
        let headers = scheme.headers(signing: Array(Self.body.utf8), now: Self.time)
        var signed = sample
        signed.headers = Dictionary(uniqueKeysWithValues: headers.map { ($0.name, $0.value) })
        #expect(signed.errorCode() == nil)
    }

    @Test("A public key verifies an Ed25519 signature from OpenSSL")
    func publicKeyVerifiesSignature() {
        let signature =
            "GweWDKjyGVR91YSZ1C5Fx/qa6wyEzUXWCBPt34f68BFWMmOljn4CDXlD12Iw7BgpoAYoRiMzFhmTwM7gl6QSBg=="
        let sample = Sample(
            format: .standardWebhooks, secret: "whpk_IG5rjIoGf/R3OeffptkKOlYWchMSZOVx3zK5skRbn1Y=",
            headers: [
                "webhook-id": "msg_1", "webhook-timestamp": "\(Self.time)",
                "webhook-signature": "v1a," + signature,
            ])
        #expect(sample.errorCode() == nil && sample.errorCode(body: "{}") == "invalid_signature")
    }
}
