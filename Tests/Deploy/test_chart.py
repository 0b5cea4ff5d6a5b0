"""Renders the Helm chart without a cluster."""

from typing import Any

import yaml
from sandbox import CHART, DEPLOY, Sandbox

TEMPLATE: str = f"helm template apus '{CHART}' --kube-version 1.34.0 -f -"


class ChartTests(Sandbox):
    def containers(self, values: str) -> dict[str, Any]:
        found: dict[str, Any] = {}
        for document in yaml.safe_load_all(self.shell(TEMPLATE, values)):
            pod = document.get("spec", {}).get("template", {}).get("spec", {})
            found |= {
                each["name"]: each for each in pod.get("containers", []) + pod.get("initContainers", [])
            }
        return found

    def test_manifest_is_generated_from_the_chart(self) -> None:
        manifest = (DEPLOY / "kubernetes/apus.yaml").read_text()
        self.assertEqual(self.shell(f"'{DEPLOY}/kubernetes/generate'"), manifest)

    def test_job_deletes_itself_only_without_helm(self) -> None:
        def job(manifest: str) -> Any:
            [found] = [document for document in yaml.safe_load_all(manifest) if document["kind"] == "Job"]
            return found

        installed = job(self.shell(TEMPLATE, "{}"))
        upgraded = job(self.shell(f"{TEMPLATE} --is-upgrade", "{}"))
        self.assertNotIn("ttlSecondsAfterFinished", installed["spec"])
        self.assertNotIn("ttlSecondsAfterFinished", upgraded["spec"])
        self.assertNotEqual(installed["metadata"]["name"], upgraded["metadata"]["name"])
        self.assertIn("ttlSecondsAfterFinished", job((DEPLOY / "kubernetes/apus.yaml").read_text())["spec"])

    def test_mistyped_values_are_rejected_by_name(self) -> None:
        for values, name in {
            "backups: {to: s3://b/p}": "backups",
            "backup: {to: /backups}": "backup.to",
            "backup: {to: 's3:/b'}": "backup.to",
            "backup: {keySecretName: k}": "keySecretName",
            "tls: {secretName: t}": "secretName",
            "storage: {className: fast}": "className",
            "storage: {size: 20}": "storage.size",
            "resources: {limit: {memory: 1Gi}}": "limit",
            "restore: {from: s3://b/p}": "from",
            "restore: {options: ['']}": "restore.options",
            "restore: {options: [s3://b/p]}": "--hold.*--resume",
            "restore: {options: [s3://b/p, --hold, --resume]}": "--hold.*--resume",
            "env: [{name: A, value: b}]": "env",
            "imagePullSecrets: [registry]": "imagePullSecrets",
            "args: shop serve": "args",
            "zones: 'false'": "zones",
            "replicas: 2": "replicas",
        }.items():
            with self.subTest(values):
                result = self.attempt(TEMPLATE, values)
                self.assertNotEqual(result.returncode, 0)
                self.assertRegex(result.stderr, name)

    def test_ipv6_applies_to_every_listener(self) -> None:
        for secret, name in {"''": "APUS_LISTEN", "certificate": "APUS_LISTEN_TLS"}.items():
            with self.subTest(name):
                found = self.containers(f"{{ipv6: true, tls: {{secret: {secret}}}}}")
                self.assertIn({"name": name, "value": "[::]:7420"}, found["node"]["env"])
                self.assertIn({"name": "APUS_MESH", "value": "[::]:7430"}, found["node"]["env"])

    def test_other_spellings_of_values_are_accepted(self) -> None:
        found = self.containers(
            "{x-size: &size 20971520Ki, storage: {size: *size}, replicas: '5', zones: 'true',"
            " gracePeriodSeconds: '90', env: {A: {b: [1]}}}"
        )
        self.assertIn({"name": "A", "value": '{"b":[1]}'}, found["node"]["env"])

    def test_numbers_and_text_reach_the_containers_unchanged(self) -> None:
        words = """[2000000, 0.5, true, "a: 'b' \\"c\\" <d>", "--hold"]"""
        expected = ["2000000", "0.5", "true", """a: 'b' "c" <d>""", "--hold"]
        found = self.containers(
            f"{{args: {words}, initOptions: {words}, restore: {{options: {words}}}, env: {{A: 2000000}}}}"
        )
        self.assertEqual(found["node"]["args"], expected)
        self.assertEqual(found["prepare"]["args"], expected)
        self.assertEqual(found["init"]["args"][1:6], expected)
        self.assertIn({"name": "A", "value": "2000000"}, found["node"]["env"])

    def test_every_container_has_resources(self) -> None:
        found = self.containers("zones: true")
        self.assertEqual(set(found), {"node", "prepare", "init"})
        for container in found.values():
            self.assertEqual(set(container["resources"]), {"requests", "limits"})

    def test_values_of_an_installed_release_still_render(self) -> None:
        values = "{stopDelaySeconds: null, oneMachine: null, initResources: null}"
        self.assertIn("terminationGracePeriodSeconds: 780\n", self.shell(TEMPLATE, values))
