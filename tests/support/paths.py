"""Where things are in the checkout."""

from pathlib import Path

ROOT = Path(__file__).parents[2]
PCAPS = ROOT / "pcaps"
TEST_DATA = ROOT / "tests" / "data"
SITUATIONS = TEST_DATA / "situations"
CERTIFICATE = TEST_DATA / "tls_certificate.pem"
