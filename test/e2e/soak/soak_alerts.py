"""A Prometheus with the configuration and the rules of monitoring/, and the checks of its alerts."""
import json
import math
import os
import re
import signal
import time
import urllib.parse
import urllib.request
from pathlib import Path

import yaml

from harness import ROOT, scratch, which
from soak_journal import eventually
from soak_site import BACKUP_METRICS, Service

SUPPLIED = Path(ROOT, "monitoring")
ADDRESS = "127.0.0.1:9090"
# These measure the machine, which the soak shares. They are judged only around a fault that must raise them.
OF_THE_MACHINE = {"EtcdLogSlow", "EtcdDatabaseSlow", "EtcdNetworkSlow", "EtcdLoopHeldUp"}


def scaled(minutes):
    """Returns seconds: one per minute up to 15, and then one per doubling, so that a fault can outlast a range of days."""
    return minutes if minutes <= 15 else 15 + math.log2(minutes / 15)


def scale_rules(text):
    def duration(match):
        return f"{scaled(int(match[1]) * {'m': 1, 'h': 60, 'd': 1440}[match[2]]) * 1000:.0f}ms"
    text = re.sub(r"\b(?:(\d+) \* )?3600\b", lambda hours: f"{scaled(60 * int(hours[1] or 1)):.0f}", text)
    return re.sub(r"\b(\d+)([mhd])\b", duration, text)


def _replace(path, text):
    Path(f"{path}.new").write_text(text)
    os.replace(f"{path}.new", path)


class Alerts:
    """An alert is a pair of its name and its instance, which is empty for a whole cluster."""

    def __init__(self, site):
        self.site, self.directory = site, Path(scratch("prometheus"))
        self.provoked = set()  # the names that a fault has raised since the last check_quiet()
        self.service = Service(site, "prometheus", lambda: [
            which("prometheus"), f"--config.file={self.directory}/prometheus.yml", f"--web.listen-address={ADDRESS}",
            f"--storage.tsdb.path={self.directory}/data"])

    def start(self):
        config = yaml.safe_load((SUPPLIED / "prometheus.yml").read_text())
        config["global"].update(scrape_interval="1s", evaluation_interval="1s")
        rule_file, = config["rule_files"]
        rules = scale_rules((SUPPLIED / rule_file).read_text())
        (self.directory / rule_file).write_text(rules)
        # Storing the series that no rule reads would only cost CPU time.
        used = "|".join(sorted(set(re.findall(r"\w+_\w+", rules))))
        jobs = {job["job_name"]: job for job in config["scrape_configs"]}
        for name, job in jobs.items():
            del job["static_configs"]
            job["metric_relabel_configs"] = [{"source_labels": ["__name__"], "regex": used, "action": "keep"}]
            job["file_sd_configs"] = [{"files": [f"{name}.json"], "refresh_interval": "1s"}]
        certificate, key = self.site.client_certificate
        jobs["etcd"]["tls_config"].update(ca_file=self.site.authority.ca, cert_file=certificate, key_file=key)
        if not self.site.has("tls"):
            jobs["etcd"]["scheme"] = "http"
        (self.directory / "prometheus.yml").write_text(yaml.safe_dump(config))
        self._publish_targets()
        self.service.start()
        self.site.cleanup.callback(self.service.stop, signal.SIGKILL)

    def _publish_targets(self):
        jobs = {"etcd": [member.instance for member in self.site.members], "continuous-backup": [BACKUP_METRICS] * self.site.has("backup")}
        for name, targets in jobs.items():
            _replace(self.directory / f"{name}.json", json.dumps([{"targets": targets}]))
        return set().union(*jobs.values())

    def _get(self, path, **fields):
        with urllib.request.urlopen(f"http://{ADDRESS}/api/v1/{path}?{urllib.parse.urlencode(fields)}", timeout=30) as response:
            return json.load(response)["data"]

    def _query(self, expression):
        return {(each["metric"].get("alertname"), each["metric"].get("instance", ""))
                for each in self._get("query", query=expression)["result"]}

    def _firing(self):
        return self._query('ALERTS{alertstate="firing"}')

    def _missed_scrapes(self):
        """On a busy machine, a scrape can exceed its second. That restarts the `for` of the member's alerts."""
        return self._query("min_over_time(up[5s]) == 0 and max_over_time(up[5s]) == 1 or count_over_time(up[5s]) < 4")

    def follow_membership(self):
        """Updates the targets, as the operator does, and waits until all are scraped."""
        wanted = self._publish_targets()

        def obstacle():
            try:
                listed, scraped = ({instance for _, instance in self._query(query)} for query in ("up", "up == 1"))
            except OSError as error:
                return f"Prometheus does not respond: {error}"
            return None if listed == scraped == wanted else f"Prometheus scrapes {scraped} of {listed} instead of {wanted}"
        eventually("alerts", obstacle)

    def check_fault(self, symptoms, minutes=6):
        """Each symptom is a set of alerts. One of them must come to fire, and then for that long without a break."""
        since = {}

        def obstacle():
            firing, now = self._firing(), time.monotonic()
            for number, symptom in enumerate(symptoms):
                if firing & symptom:
                    self.provoked |= {name for name, _ in firing & symptom}
                    since.setdefault(number, now)
                elif since.pop(number, None) and not self._missed_scrapes():
                    self.site.journal.report("alerts", f"{sorted(symptom)} resolves while its fault lasts")
            return next((f"none of {sorted(symptom)} keeps firing, only {sorted(firing)}" for number, symptom in enumerate(symptoms)
                         if now - since.get(number, now) < scaled(minutes)), None)
        eventually("alerts", obstacle)
        self.site.note(f"firing: {sorted(self._firing())}")

    def _unexplained(self, alerts):
        excused = OF_THE_MACHINE - self.provoked
        if self.site.has("limits") or self.site.has("quotas"):
            excused.add("EtcdRequestsFail")  # the workloads exceed them all the time
        if ("exceed_space",) in self.site.plan.steps:
            excused.add("EtcdQuotaSoonUsedUp")  # they would soon fill the small quota
        return {alert for alert in alerts if alert[0] not in excused}

    def check_quiet(self, is_routine=False):
        """All alerts end, pending ones too. After a routine operation, none may fire in the meantime.

        Operations are not scaled, so alerts may fire during one: to the rules, a restart takes minutes."""
        self.follow_membership()
        time.sleep(2)  # for a scrape and an evaluation
        fired = set()

        def obstacle():
            if is_routine and (firing := self._unexplained(self._firing())) and not self._missed_scrapes():
                fired.update(firing)
            active = self._unexplained(self._query("ALERTS"))
            return active and f"{sorted(active)} remains without a fault"
        eventually("alerts", obstacle)
        self.provoked.clear()
        if fired:
            self.site.journal.report("alerts", f"{sorted(fired)} fires after a routine operation")
        for rule in (rule for group in self._get("rules")["groups"] for rule in group["rules"]):
            if rule["health"] == "err":
                self.site.journal.report("alerts", f"{rule['name']} cannot be evaluated: {rule['lastError']}")

    def check_dead_backup(self):
        self.site.note("SIGKILL to the backup service")
        self.site.services["backup"].stop(signal.SIGKILL)
        self.check_fault([{("EtcdBackupOld", BACKUP_METRICS)}], minutes=24 * 60)
        self.site.services["backup"].start()
        self.check_quiet()
