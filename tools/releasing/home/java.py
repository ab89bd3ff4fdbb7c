"""Maven's group, and what Maven Central requires of a POM. The Java packages keep their names."""

import re
from xml.sax.saxutils import escape

from .files import Files
from .names import Home

_PARENT = "clients/java/pom.xml"


def rewrite(files: Files, home: Home) -> None:
    old = files.find(_PARENT, r"<groupId>(.*)</groupId>")[1]
    files.replace_all(files.matching("*pom.xml", "*.md"), rf"(?<=<groupId>){re.escape(old)}(?=</groupId>)", home.maven_group)

    # Without the attributes, Maven appends the name of each module to the addresses.
    files.replace_first(
        _PARENT, r'^(<project xmlns="[^"]*").*>', lambda match: f'{match[1]} child.project.url.inherit.append.path="false">'
    )
    url = home.repository.url
    files.set_lines(
        _PARENT,
        after=r"^  </licenses>\n",
        old=r"^  <(url|developers|scm)\b(?s:.*?)</\1>\n",
        new=f"""\
  <url>{url}</url>
  <developers>
    <developer>
      <name>{escape(home.maintainer.name)}</name>
      <email>{escape(home.maintainer.email)}</email>
    </developer>
  </developers>
  <scm child.scm.url.inherit.append.path="false" child.scm.connection.inherit.append.path="false"
       child.scm.developerConnection.inherit.append.path="false">
    <url>{url}</url>
    <connection>scm:git:{url}.git</connection>
    <developerConnection>scm:git:{url}.git</developerConnection>
  </scm>
""",
    )
