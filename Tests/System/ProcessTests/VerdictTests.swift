import Testing

extension ProcessTests {
    /// The checker must detect each type of violation, and accept a correct history.
    @Suite("The checker of crash histories")
    struct VerdictTests {
        /// A correct history with a repeated call, a failed call, a read and an exhausted run.
        private static func correctHistory() -> Evidence {
            var evidence = Evidence()
            evidence.replies = [
                .init(counter: "c", delta: 2, total: 2, startTime: 0, endTime: 2),
                .init(counter: "c", delta: 3, total: 5, startTime: 1, endTime: 4),
                .init(counter: "c", delta: nil, total: 2, startTime: 3, endTime: 5),
                .init(counter: "c", delta: 1, total: 6, startTime: 6, endTime: 7),
            ]
            evidence.finalCounts = ["c": 6]
            evidence.runs = [
                .init(
                    name: "run", status: "completed",
                    steps: [
                        .init(path: "a", key: "ka", status: "completed", attempts: 2),
                        .init(path: "b", key: "kb", status: "completed", attempts: 2),
                    ], expectedSteps: ["a", "b"], state: "done", expectedState: "done"),
                .init(
                    name: "exhausted", status: "failed",
                    steps: [.init(path: "a", key: "kx", status: "failed", attempts: 4)],
                    expectedSteps: ["a", "b"]),
            ]
            evidence.jobs = [.init(worker: "w", sentPaths: ["/j/0", "/j/1"], processedCount: 2)]
            evidence.lines = [
                .call(key: "ka", path: "/a", status: 200), .call(key: "kx", path: "/a", status: 200),
                .call(key: "ka", path: "/a", status: 200), .seen(key: "ka"),
                .call(key: "j0", path: "/j/0", status: 500), .call(key: "kb", path: "/b", status: 500),
                .call(key: "j0", path: "/j/0", status: 200), .call(key: "j1", path: "/j/1", status: 200),
                .call(key: "kb", path: "/b", status: 200), .seen(key: "kb"),
            ]
            return evidence
        }

        /// Applies `change` to `correctHistory()`, and returns the violations that the checker reports.
        private func faults(_ change: (inout Evidence) -> Void) -> [String] {
            var evidence = Self.correctHistory()
            change(&evidence)
            return Verdict(evidence).faults.map(\.message)
        }

        @Test("A correct history passes")
        func aCorrectHistoryPasses() {
            let verdict = Verdict(Self.correctHistory())
            #expect(verdict.faults.isEmpty)
            #expect(verdict.contradictions.isEmpty)
            #expect(verdict.changeCount == 3)
            #expect(verdict.runCount == 3)
            #expect(verdict.exhaustedRunCount == 1)
            #expect(verdict.distinctEffectCount == 5)
            #expect(verdict.repeatCount == 3)
        }

        @Test("An acknowledged change that is lost is detected")
        func detectsLostChange() {
            #expect(faults { $0.finalCounts["c"] = 5 } == ["lost: c ends with 5, 6 was acknowledged"])
            #expect(faults { $0.finalCounts = [:] } == ["lost: c is gone"])
            // Two increments start from the same total, so the first was lost.
            #expect(
                faults {
                    $0.replies[3].total = 5
                    $0.finalCounts["c"] = 5
                }.contains("lost: c: +1 answered 5 after 5"))
            // A read returned a total that no increment produced.
            #expect(faults { $0.replies[2].total = 4 } == ["lost: c: 4 was seen, and never was"])
        }

        @Test("A turn that happened twice is detected")
        func detectsDuplicateTurn() {
            #expect(faults { $0.finalCounts["c"] = 7 } == ["doubled: c ends with 7, acknowledged was 6"])
            #expect(
                faults {
                    $0.replies[3].total = 7
                    $0.finalCounts["c"] = 7
                } == ["doubled: c: +1 answered 7 after 5, which is too high"])
        }

        @Test("The linearizability checker agrees")
        func theLinearizabilityCheckerAgrees() {
            // A stale read, a lost increment and a duplicated increment.
            let wrongs: [@Sendable (inout Evidence) -> Void] = [
                { ($0.replies[2].startTime, $0.replies[2].endTime) = (6, 8) }, { $0.replies[3].total = 5 },
                { $0.replies[3].total = 7 },
            ]
            for wrong in wrongs {
                var evidence = Self.correctHistory()
                wrong(&evidence)
                #expect(Verdict(evidence).contradictions.count == 1)
            }
        }

        @Test("A reply that goes back in time is detected")
        func detectsStaleReply() {
            #expect(
                faults { ($0.replies[2].startTime, $0.replies[2].endTime) = (6, 8) } == [
                    "disordered: c: answered 2 after 5 had been answered"
                ])
        }

        @Test("A step called after its completion is detected")
        func detectsCallAfterCompletion() {
            #expect(
                faults { $0.lines.append(.call(key: "kb", path: "/b", status: 200)) }.contains(
                    "doubled: run: b was called again after it was seen completed"))
            let late = faults { $0.lines.append(.call(key: "ka", path: "/a", status: 200)) }
            #expect(late.contains("doubled: run: a was called again after b"))
            #expect(late.contains("doubled: run: a was called again after it was seen completed"))
            #expect(late.contains("wrong: run: a called 3 times in 2 attempts"))
        }

        @Test("A step without its effect is detected")
        func detectsMissingEffect() {
            #expect(
                faults { $0.lines.removeAll { if case .call("ka", _, _) = $0 { true } else { false } } }
                    == ["wrong: run: a completed without its effect"])
        }

        @Test("A lost run is detected")
        func detectsLostRun() {
            #expect(faults { $0.runs[0].status = "running" } == ["lost: run ends as running"])
            let absent = faults {
                $0.runs[0].status = "absent"
                $0.runs[0].steps = []
            }
            #expect(absent.contains("lost: run ends as absent"))
            #expect(absent.contains("lost: /a was called by a step (ka) that no history has"))
        }

        @Test("A run with the wrong result is detected")
        func detectsWrongResult() {
            #expect(
                faults { $0.runs[0].expectedSteps = ["a", "b", "c"] }
                    == [#"wrong: run completed with the steps ["a", "b"]"#])
            #expect(faults { $0.runs[0].state = "half" } == ["wrong: run has the state half, not done"])
            #expect(faults { $0.runs[0].queuedMessages = 1 } == ["doubled: run has 1 messages left"])
            #expect(faults { $0.runs[1].steps[0].attempts = 3 }.contains { $0.contains("tries left") })
        }

        @Test("A failed worker is reported if it had attempts left or lost messages")
        func detectsFailedWorker() {
            let failed = Evidence.Step(path: "loop/#1/process", key: "j1", status: "failed", attempts: 6)
            func end(_ evidence: inout Evidence, attempts: Int = 6) {
                evidence.jobs[0].processedCount = 1
                evidence.jobs[0].failedStep = failed
                evidence.jobs[0].failedStep?.attempts = attempts
            }
            #expect(faults { end(&$0) }.isEmpty)
            #expect(faults { end(&$0, attempts: 5) }.contains { $0.contains("tries left") })
            let behind = faults {
                end(&$0)
                $0.jobs[0].sentPaths.append("/j/2")
            }
            #expect(behind == ["lost: w: 1 of 1 jobs, left 0"])
        }

        @Test("W13: a job may exceed its attempts only by the interruptions in its history")
        func allowsOnlyRecordedInterruptions() {
            func faultsOfEightCalls(interruptions: Int) -> [String] {
                faults { evidence in
                    let call = Evidence.Line.call(key: "j1", path: "/j/1", status: 200)
                    evidence.lines += Array(repeating: call, count: 7)
                    var step = Evidence.Step(path: "process", key: "j1", status: "completed", attempts: 8)
                    step.interruptions = interruptions
                    evidence.jobs[0].steps = [step]
                }
            }
            #expect(faultsOfEightCalls(interruptions: 2).isEmpty)
            #expect(faultsOfEightCalls(interruptions: 1).count == 1)
        }

        @Test("A message that is lost or doubled is detected")
        func detectsLostOrDoubledMessage() {
            #expect(faults { $0.jobs[0].processedCount = 1 } == ["lost: w: 1 of 2 jobs, left 0"])
            #expect(
                faults { $0.lines.removeAll { if case .call("j1", _, _) = $0 { true } else { false } } }
                    == ["lost: w: /j/1 was never called"])
            #expect(
                faults { $0.lines.append(.call(key: "j2", path: "/j/1", status: 200)) }
                    == ["doubled: w: /j/1 was 2 messages"])
            #expect(faults { $0.jobs[0].processedCount = 3 } == ["doubled: w: 3 of 2 jobs, left 0"])
            #expect(
                faults { $0.lines.append(.call(key: "j0", path: "/j/0", status: 200)) }
                    == ["doubled: w: /j/0 was called again after /j/1"])
        }
    }
}
