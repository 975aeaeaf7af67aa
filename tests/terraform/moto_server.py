"""moto's server with a fix: it does not decode the user-data of a launch template's later versions, and can't start
instances from them. It also forgets a registered image's CPU."""

import sys

from moto.ec2.models.launch_templates import LaunchTemplate
from moto.ec2.responses.amis import AmisResponse
from moto.ec2.utils import parse_user_data
from moto.server import main

original = LaunchTemplate.create_version


def create_version(self, data, description):
    if isinstance(data.get("UserData"), (str, bytes)):
        data["UserData"] = parse_user_data(data["UserData"])
    return original(self, data, description)


def register_image(self, register=AmisResponse.register_image):
    answer = register(self)
    self.ec2_backend.amis[answer.result["ImageId"]].architecture = self._get_param("Architecture")
    return answer


LaunchTemplate.create_version = create_version
AmisResponse.register_image = register_image

if __name__ == "__main__":
    main(sys.argv[1:])
