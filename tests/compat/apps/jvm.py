"""Java applications as processes."""

import subprocess
import sys
from pathlib import Path

from tests.chaos.cluster import Broken

HERE = Path(__file__).resolve().parent
# Short runs on few cores gain nothing from the optimizing compiler or a parallel collector.
FLAGS = ["-Xmx768m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
         "-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"]


class Jvm:
    """Runs `main_class` with a properties file as its argument. `home` gets that file, the log and temporary files."""

    def __init__(self, home, class_path, main_class, properties):
        home.mkdir()
        self.name, self.log = home.name, home / "log"
        file = home / "properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        self.command = ["java", *FLAGS, f"-Djava.io.tmpdir={home}", "-cp", class_path, main_class, file]
        self.start()

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def check(self):
        if self.process is not None and self.process.poll() is not None:
            raise Broken(f"{self.name} exited with {self.process.returncode}:\n{self.log.read_text()[-4000:]}")


def jars(profile):
    """The class path for a profile of pom.xml."""
    return f"{setup(profile)}/*"


def setup(name):
    """The directory that the script `setup` fills."""
    done = subprocess.run([HERE / "setup", name], stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit(done.returncode)
    return done.stdout.strip()


def compile_class(name, class_path, directory):
    """Returns the class path that includes the new class."""
    flags = [f"-J{flag}" for flag in FLAGS]
    subprocess.run(["javac", *flags, "-Xlint:all", "-Werror", "-cp", class_path, "-d", directory, HERE / f"{name}.java"], check=True)
    return f"{directory}:{class_path}"
